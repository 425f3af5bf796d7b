//go:build linux && deploy

package deploy

import (
	"crypto/x509"
	"debug/elf"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// image is what the Containerfile describes. The build stage runs with this machine's Go.
type image struct {
	root            string
	uid, gid        uint32
	dir, volume     string
	port            string
	env             []string
	entrypoint, cmd []string
}

var built struct {
	sync.Mutex
	image *image
}

// theImage builds the image once a run.
func theImage(t *testing.T) *image {
	built.Lock()
	defer built.Unlock()
	if built.image != nil {
		return built.image
	}
	text := strings.ReplaceAll(readFile(t, repository, "docs/deploy/Containerfile"), "\\\n", "")
	first, last, ok := strings.Cut(text, "\nFROM scratch\n")
	require.True(t, ok, "the image holds nothing but what is copied into it")
	stage := runBuildStage(t, first)
	root, err := os.MkdirTemp(os.Getenv(scratchEnv), "image")
	require.NoError(t, err)
	im := &image{root: root}
	for line := range strings.Lines(last) {
		im.follow(t, stage, strings.TrimSpace(line))
	}
	built.image = im
	return im
}

// runBuildStage returns the root of the first stage.
func runBuildStage(t *testing.T, text string) string {
	root, dir := t.TempDir(), ""
	env := append(os.Environ(), "TARGETARCH="+runtime.GOARCH)
	for line := range strings.Lines(text) {
		switch word, rest, _ := strings.Cut(strings.TrimSpace(line), " "); word {
		case "#", "FROM", "COPY":
		case "WORKDIR":
			dir = filepath.Join(root, rest)
			copySource(t, dir)
		case "ARG":
			if strings.Contains(rest, "=") {
				env = append(env, rest)
			}
		case "RUN":
			cmd := exec.Command("sh", "-c", rest)
			cmd.Dir, cmd.Env = dir, env
			output(t, cmd)
		default:
			t.Fatalf("the test does not know the instruction %q", line)
		}
	}
	return root
}

// follow carries out an instruction of the last stage.
func (im *image) follow(t *testing.T, stage, line string) {
	switch word, rest, _ := strings.Cut(line, " "); word {
	case "#":
	case "COPY":
		fields := strings.Fields(rest)
		from, to := filepath.Join(stage, fields[len(fields)-2]), filepath.Join(im.root, fields[len(fields)-1])
		require.NoError(t, os.MkdirAll(filepath.Dir(to), 0o755))
		run(t, "cp", "-r", from, to)
		if owner, ok := strings.CutPrefix(fields[1], "--chown="); ok {
			run(t, "chown", "-R", owner, to)
		}
	case "ENV":
		im.env = append(im.env, rest)
	case "USER":
		_, err := fmt.Sscanf(rest, "%d:%d", &im.uid, &im.gid)
		require.NoError(t, err, "Kubernetes can check only a numeric user")
	case "WORKDIR":
		im.dir = rest
	case "VOLUME":
		im.volume = rest
	case "EXPOSE":
		im.port = rest
	case "ENTRYPOINT":
		require.NoError(t, json.Unmarshal([]byte(rest), &im.entrypoint))
	case "CMD":
		require.NoError(t, json.Unmarshal([]byte(rest), &im.cmd))
	default:
		t.Fatalf("the test does not know the instruction %q", line)
	}
}

// container makes a container of the image. Its user can write only to volumes, and it has no /tmp.
func (im *image) container(ns namespace, hostname string) *container {
	t := ns.network.t
	c := &container{t: t, ns: ns, hostname: hostname, root: t.TempDir(), uid: im.uid, gid: im.gid, dir: im.dir}
	c.env = slices.Clone(im.env)
	run(t, "cp", "-rl", im.root+"/.", c.root) // the directories become root's
	require.NoError(t, os.MkdirAll(filepath.Join(c.root, "etc"), 0o755))
	require.NoError(t, os.Link(ns.network.etcHosts, filepath.Join(c.root, "etc/hosts")))
	return c
}

// namedVolume makes a volume as an engine does: from the image's directory, with its owner.
func (im *image) namedVolume(t *testing.T, target string) string {
	volume := filepath.Join(t.TempDir(), "volume")
	run(t, "cp", "-a", filepath.Join(im.root, target), volume)
	return volume
}

func (c *container) mount(volume, target string) {
	mount(c.t, volume, filepath.Join(c.root, target), "", syscall.MS_BIND, "")
}

func (im *image) argv(args []string) []string { return slices.Concat(im.entrypoint, args) }

func TestImageIsStaticAndNotRoot(t *testing.T) {
	im := theImage(t)
	require.NotZero(t, im.uid)
	c := im.container(newNetwork(t).join(), "c")
	program, err := elf.Open(filepath.Join(c.root, c.lookPath(im.entrypoint[0])))
	require.NoError(t, err)
	defer program.Close()
	require.Nil(t, program.Section(".interp"))
	require.Contains(t, c.run(im.argv([]string{"--version"})...), "devel")
}

// TestImageHasRoots looks at the first file in which Go seeks the system's roots.
func TestImageHasRoots(t *testing.T) {
	roots := readFile(t, theImage(t).root, "etc/ssl/certs/ca-certificates.crt")
	require.True(t, x509.NewCertPool().AppendCertsFromPEM([]byte(roots)))
}

// TestOneMappedPort runs a client that can reach nothing but one port, whose number differs from the container's.
func TestOneMappedPort(t *testing.T) {
	t.Parallel()
	im := theImage(t)
	for name, c := range map[string]struct {
		args  []string
		hosts []int
	}{
		"dev":             {strings.Fields("dev --api 0.0.0.0:7188 --insecure"), []int{1, 2}},
		"default command": {im.cmd, []int{1}},
	} {
		t.Run(name, func(t *testing.T) {
			inside, outside := newNetwork(t), newNetwork(t)
			ns, volume := inside.join(), im.namedVolume(t, im.volume)
			start := func(hostname string) *process {
				server := im.container(ns, hostname)
				server.mount(volume, im.volume)
				return server.start(im.argv(c.args)...)
			}
			server := start("first")
			u := newUser(im, outside, outside.mapPort("15672", to(ns.address, im.port)))
			u.createQueues(c.hosts...)
			_, err := u.try("", "tierq", "status", "--addr", ns.address+":"+im.port)
			require.ErrorContains(t, err, "cannot reach", "the mapped port is the only way in")
			u.publish()
			u.consume()

			u.publish()
			require.Zero(t, server.stop(syscall.SIGTERM))
			start("second") // a new container has a new name
			u.awaitCopies(len(c.hosts))
			u.consume()
		})
	}
}
