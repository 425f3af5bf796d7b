//go:build linux && deploy

package deploy

import (
	"encoding/json"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// composeProject is what `docker-compose config` prints, as far as it decides how a host runs.
type composeProject struct {
	Configs  map[string]struct{ File string }
	Services map[string]struct {
		Build       struct{ Context, Dockerfile string }
		Command     []string
		Environment map[string]string
		Configs     []struct{ Source, Target string }
		Volumes     []struct{ Target string }
		Healthcheck struct{ Test []string }
		Ports       []struct {
			Target    int
			Published string
		}
	}
}

// container makes a service's container.
func (p composeProject) container(im *image, n *network, name string) *container {
	t, s := n.t, p.Services[name]
	require.FileExists(t, filepath.Join(s.Build.Context, s.Build.Dockerfile))
	c := im.container(n.join(), name)
	for key, value := range s.Environment {
		c.env = append(c.env, key+"="+value)
	}
	for _, config := range s.Configs {
		writeFile(t, filepath.Join(c.root, config.Target), readFile(t, p.Configs[config.Source].File))
	}
	for _, v := range s.Volumes {
		c.mount(im.namedVolume(t, v.Target), v.Target)
	}
	return c
}

func TestCompose(t *testing.T) {
	t.Parallel()
	var project composeProject
	file := filepath.Join(repository, "docs/deploy/compose/compose.yaml")
	rendered := run(t, "docker-compose", "-f", file, "config", "--format", "json")
	require.NoError(t, json.Unmarshal([]byte(rendered), &project))
	require.Len(t, project.Services, 3)

	im, inside, outside := theImage(t), newNetwork(t), newNetwork(t)
	containers, processes := map[string]*container{}, map[string]*process{}
	start := func(name string) {
		processes[name] = containers[name].start(im.argv(project.Services[name].Command)...)
	}
	var published []string
	for name := range project.Services {
		containers[name] = project.container(im, inside, name)
		inside.name(name, containers[name].ns.address)
	}
	for _, name := range []string{"host1", "host2", "witness"} {
		start(name)
		for _, p := range project.Services[name].Ports {
			published = append(published,
				outside.mapPort(p.Published, to(containers[name].ns.address, strconv.Itoa(p.Target))))
		}
	}
	for _, name := range []string{"host1", "host2"} {
		check := project.Services[name].Healthcheck.Test
		require.Equal(t, "CMD", check[0], "the image has no shell")
		containers[name].awaitSuccess(check[1:]...)
	}
	u := newUser(im, outside, published...)
	u.createQueues(1, 2)
	u.publish()
	u.consume()

	u.awaitCopies(2)
	u.publish()
	processes["host1"].stop(syscall.SIGKILL)
	inside.name("host1", "") // an engine's DNS forgets a stopped container
	u.awaitFailover(1)
	u.publish()
	u.consume()

	inside.name("host1", containers["host1"].ns.address)
	start("host1")
	u.awaitCopies(2)
}
