//go:build linux && deploy

package deploy

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// cluster does for a release what Kubernetes would do, when the test says so: it runs pods, names them, and balances
// the Service over those that are ready.
type cluster struct {
	t       *testing.T
	image   *image
	network *network
	release release
	secrets map[string]map[string]string
	claims  map[string]string // directories by name

	mu    sync.Mutex
	pods  map[string]*pod
	turns int
}

type pod struct {
	*container
	*process
	template podTemplate
	dnsName  string
}

func newCluster(t *testing.T, values ...string) *cluster {
	return &cluster{
		t: t, image: theImage(t), network: newNetwork(t), release: render(t, values...),
		claims: map[string]string{}, pods: map[string]*pod{},
	}
}

// start runs pods, such as tierq-1, at new addresses, and returns the first. Their names resolve before any of them
// runs, because Go keeps /etc/hosts for 5 s.
func (c *cluster) start(names ...string) *pod {
	var pods []*pod
	for _, name := range names {
		pods = append(pods, c.create(name))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range pods {
		p.process = p.start(c.image.argv(p.spec().Args)...)
		c.pods[p.hostname] = p
	}
	return pods[0]
}

func (c *cluster) create(name string) *pod {
	cut := strings.LastIndex(name, "-")
	set := c.release["StatefulSet/"+name[:cut]]
	ordinal, err := strconv.Atoi(name[cut+1:])
	require.NoError(c.t, err)
	first := set.Spec.Ordinals.Start
	require.True(c.t, first <= ordinal && ordinal < first+set.Spec.Replicas, "the release has no pod %s", name)

	p := &pod{container: c.image.container(c.network.join(), name), template: set.Spec.Template}
	p.uid, p.gid = p.template.Spec.Security.User, p.template.Spec.Security.Group
	for _, e := range p.spec().Env {
		if e.From.Field.Path == "metadata.labels['apps.kubernetes.io/pod-index']" {
			e.Value = strconv.Itoa(ordinal)
		}
		p.env = append(p.env, e.Name+"="+e.Value)
	}
	for _, m := range p.spec().Mounts {
		p.mount(c.volume(set, name, m.Name), m.Path)
	}

	names := c.release["Service/"+set.Spec.ServiceName]
	require.True(c.t, names.Spec.ClusterIP == "None" && names.Spec.PublishNotReady && names.selects(c.t, p.template))
	p.dnsName = fmt.Sprintf("%s.%s.%s.svc.cluster.local", name, names.Metadata.Name, names.Metadata.Namespace)
	c.network.name(p.dnsName, p.ns.address)
	return p
}

// volume returns the directory of a pod's volume.
func (c *cluster) volume(set manifest, pod, name string) string {
	spec := set.Spec.Template.Spec
	for _, v := range spec.Volumes {
		switch {
		case v.Name != name:
		case v.Secret.Name != "":
			return c.project(c.secrets[v.Secret.Name], fs.FileMode(v.Secret.Mode), spec.Security.FSGroup)
		case v.Projected.Sources != nil:
			return c.project(c.filesOf(v.Projected), fs.FileMode(v.Projected.Mode), spec.Security.FSGroup)
		default:
			return c.project(c.release["ConfigMap/"+v.ConfigMap.Name].Data, 0o644, spec.Security.FSGroup)
		}
	}
	require.Equal(c.t, set.Spec.Claims[0].Metadata.Name, name)
	if c.claims[pod] == "" {
		c.claims[pod] = c.t.TempDir()
		require.NoError(c.t, os.Mkdir(filepath.Join(c.claims[pod], "lost+found"), 0o700))
		require.NoError(c.t, os.Chown(c.claims[pod], 0, spec.Security.FSGroup))
		require.NoError(c.t, os.Chmod(c.claims[pod], 0o775|fs.ModeSetgid))
	}
	return c.claims[pod]
}

// filesOf returns a projected volume's files. Kubernetes puts the cluster's CA into every namespace.
func (c *cluster) filesOf(p projection) map[string]string {
	files := map[string]string{}
	for _, source := range p.Sources {
		if source.ConfigMap.Name == "kube-root-ca.crt" {
			files["ca.crt"] = tlsSecret(c.t, "kubernetes")["ca.crt"]
		} else {
			files[source.Token.Path] = "the.pods.token"
		}
	}
	return files
}

// project lays out a Secret or a ConfigMap as the kubelet does: root's files, behind links.
func (c *cluster) project(files map[string]string, mode fs.FileMode, group int) string {
	require.NotEmpty(c.t, files)
	dir := c.t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, "..data", name)
		writeFile(c.t, path, text)
		require.NoError(c.t, os.Chown(path, 0, group))
		require.NoError(c.t, os.Chmod(path, mode))
		require.NoError(c.t, os.Symlink(filepath.Join("..data", name), filepath.Join(dir, name)))
	}
	return dir
}

// remove ends a pod with a signal, and takes its address and name away. Its claim stays.
func (c *cluster) remove(name string, s syscall.Signal) (exitCode int) {
	c.mu.Lock()
	p := c.pods[name]
	delete(c.pods, name)
	c.mu.Unlock()
	if s == syscall.SIGKILL { // a lost node closes no connection
		p.ns.unplug()
	} else {
		defer p.ns.unplug()
	}
	c.network.name(p.dnsName, "")
	return p.stop(s)
}

// restart replaces a pod that runs, or that the fleet has refused.
func (c *cluster) restart(name string) {
	c.t.Helper()
	require.Contains(c.t, []int{0, 4}, c.remove(name, syscall.SIGTERM))
	c.start(name)
	c.awaitReady(name)
}

func (c *cluster) awaitReady(names ...string) {
	c.t.Helper()
	for _, name := range names {
		p := c.pods[name]
		for _, pr := range []probe{p.spec().Startup, p.spec().Liveness, p.spec().Readiness} {
			await(c.t, name, func() error { return p.probe(pr) })
		}
	}
}

// expose opens the Service in a network, and returns its address.
func (c *cluster) expose(n *network) string {
	service := c.release["Service/tierq"]
	port := service.Spec.Ports[0]
	return n.mapPort(port.Port, func() (ready []string) {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, name := range slices.Sorted(maps.Keys(c.pods)) {
			if p := c.pods[name]; service.selects(c.t, p.template) && p.probe(p.spec().Readiness) == nil {
				ready = append(ready, p.address(port.TargetPort))
			}
		}
		c.turns++
		turn := c.turns % max(len(ready), 1)
		return slices.Concat(ready[turn:], ready[:turn])
	})
}

func (p *pod) spec() containerSpec { return p.template.Spec.Containers[0] }

func (p *pod) address(portName string) string {
	for _, port := range p.spec().Ports {
		if port.Name == portName {
			return net.JoinHostPort(p.ns.address, port.Port)
		}
	}
	return "no port named " + portName
}

// kubelet checks no certificate.
var kubelet = &http.Client{Timeout: patience, Transport: &http.Transport{
	DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
}}

func (p *pod) probe(pr probe) error {
	url := strings.ToLower(cmp.Or(pr.Get.Scheme, "HTTP")) + "://" + p.address(pr.Get.Port) + pr.Get.Path
	r, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	r.Header = http.Header{"User-Agent": {"kube-probe/1.28"}, "Accept": {"*/*"}}
	res, err := kubelet.Do(r)
	if err != nil {
		return err
	}
	return unless(res.StatusCode == http.StatusOK, res.Body.Close(), "%s: %s", url, res.Status)
}
