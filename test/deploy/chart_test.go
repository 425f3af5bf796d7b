//go:build linux && deploy

package deploy

import (
	"crypto/tls"
	"crypto/x509"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"gopkg.in/yaml.v3"

	"github.com/tierq/tierq/queue/certs/certstest"
)

// TestChartWithAWitness starts the pods one after another, loses a node, and moves its pod to another address.
func TestChartWithAWitness(t *testing.T) {
	t.Parallel()
	c, outside := newCluster(t), newNetwork(t)
	alone := c.start("tierq-1")
	await(t, "a host whose peers have no names yet", func() error { return alone.probe(alone.spec().Startup) })
	require.NoError(t, alone.probe(alone.spec().Liveness))
	require.ErrorContains(t, alone.probe(alone.spec().Readiness), "503")
	c.start("tierq-2", "tierq-witness-101")
	c.awaitReady("tierq-1", "tierq-2", "tierq-witness-101")

	u := newUser(c.image, outside, c.expose(outside))
	u.createQueues(1, 2)
	u.awaitCopies(2)
	u.publish()
	c.remove("tierq-1", syscall.SIGKILL)
	u.awaitFailover(1)
	u.publish()
	u.consume()

	c.start("tierq-1")
	c.awaitReady("tierq-1")
	u.awaitCopies(2)
	u.publish()
	c.remove("tierq-2", syscall.SIGKILL)
	u.awaitFailover(2)
	u.consume()
}

// TestChartWithSecrets runs three full hosts with TLS and tokens, for a client that calls the pods directly.
func TestChartWithSecrets(t *testing.T) {
	t.Parallel()
	const service, pods = "tierq.shop.svc.cluster.local", "*.tierq-hosts.shop.svc.cluster.local"
	c := newCluster(t, "full.replicas=3,witness.replicas=0,directClients=true,config.log=warn",
		"spread.domains.1=a,spread.domains.2=b",
		"secrets.tls=peers,secrets.apiTLS=api,secrets.operatorToken=operator")
	address := c.expose(c.network)
	c.network.name(service, c.network.gateway())
	u := newUser(c.image, c.network, service+":7188")
	u.mount(c.image.namedVolume(t, "/data"), "/data")
	u.tierq("token", "generate", "--file", "token")
	u.token = strings.TrimSpace(readFile(t, u.root, "data/token"))
	c.secrets = map[string]map[string]string{
		"peers": tlsSecret(t, pods), "api": tlsSecret(t, service, pods), "operator": {"token": u.token},
	}
	c.start("tierq-1", "tierq-2", "tierq-3")
	c.awaitReady("tierq-1", "tierq-2", "tierq-3")

	writeFile(t, filepath.Join(u.root, "ca.crt"), c.secrets["api"]["ca.crt"])
	u.env = append(u.env, "TIERQ_CA=/ca.crt")
	_, err := u.try("", "tierq", "status")
	require.ErrorContains(t, err, "NOT_AUTHENTICATED")
	u.env = append(u.env, "TIERQ_TOKEN="+u.token)
	roots := x509.NewCertPool()
	require.True(t, roots.AppendCertsFromPEM([]byte(c.secrets["api"]["ca.crt"])))
	u.url, u.transport.TLSClientConfig = "https://"+address, &tls.Config{RootCAs: roots, ServerName: service}

	u.createQueues(1, 2, 3)
	u.awaitCopies(2)
	c.pods["tierq-1"].awaitSuccess("tierq", "doctor") // as NOTES.txt says
	u.publish()
	c.remove("tierq-2", syscall.SIGKILL)
	u.awaitFailover(2)
	u.publish()
	u.consume()
}

func tlsSecret(t *testing.T, names ...string) map[string]string {
	ca := certstest.NewCA(t, names[0])
	cert, key := ca.Issue(90*24*time.Hour, names...) // A host warns of a certificate that ends soon.
	return map[string]string{"tls.crt": string(cert), "tls.key": string(key), "ca.crt": string(ca.PEM)}
}

// TestChartReplacesLostHosts follows the manual: a witness and then a full host lose their volumes.
func TestChartReplacesLostHosts(t *testing.T) {
	t.Parallel()
	const quick = "full.stop.pauseSeconds=0"
	c, outside := newCluster(t, quick), newNetwork(t)
	c.start("tierq-1", "tierq-2", "tierq-witness-101")
	c.awaitReady("tierq-1", "tierq-2", "tierq-witness-101")
	u := newUser(c.image, outside, c.expose(outside))
	u.createQueues(1, 2)
	u.awaitCopies(2)
	u.publish()

	c.remove("tierq-witness-101", syscall.SIGKILL)
	c.release = render(t, quick, "witness.firstID=102")
	require.Equal(t, 4, c.start("tierq-witness-102").wait(), "the others do not know the id yet")
	c.restart("tierq-2")
	c.restart("tierq-1")
	c.restart("tierq-witness-102")
	u.declareLost(101)

	c.remove("tierq-1", syscall.SIGKILL)
	c.release = render(t, quick, "witness.firstID=102,full.firstID=2")
	c.start("tierq-3")
	c.restart("tierq-witness-102")
	c.restart("tierq-2")
	c.restart("tierq-3")
	u.declareLost(1)

	c.remove("tierq-2", syscall.SIGKILL) // only the new hosts are left
	u.awaitFailover(2)
	u.consume()
}

// declareLost removes a host, and waits until its replicas are replaced.
func (u *user) declareLost(host int) {
	u.t.Helper()
	u.awaitSuccess("tierq", "host", "remove", strconv.Itoa(host), "--lost")
	await(u.t, "the end of the moves", func() error {
		var moves []any
		err := u.ask(&moves, "host", "list", "--moves")
		return unless(len(moves) == 0, err, "%v", moves)
	})
	u.awaitCopies(2)
}

// TestChartStopsOneVoterAtATime checks what only a cluster could show.
func TestChartStopsOneVoterAtATime(t *testing.T) {
	r := render(t, "networkPolicy.adminFrom[0].podSelector.matchLabels.app=prometheus,podAnnotations.a=b",
		"image.pullSecrets={pull},priorityClassName=high,service.annotations.a=b,full.storage.className=fast",
		"full.nodeSelector.disk=ssd,full.tolerations[0].operator=Exists")
	budget := r["PodDisruptionBudget/tierq"]
	require.Equal(t, 2, budget.Spec.MinAvailable)
	full, witness := r["StatefulSet/tierq"], r["StatefulSet/tierq-witness"]
	for _, set := range []manifest{full, witness} {
		require.True(t, budget.selects(t, set.Spec.Template))
		require.True(t, set.selects(t, set.Spec.Template))
		require.Equal(t, "Parallel", set.Spec.PodManagementPolicy)
	}
	require.False(t, full.selects(t, witness.Spec.Template))
	require.False(t, r["Service/tierq"].selects(t, witness.Spec.Template))
	require.Equal(t, "OnDelete", witness.Spec.UpdateStrategy.Type)
}

func TestChartGivesAStopItsTime(t *testing.T) {
	for _, c := range []struct {
		values, stop string
		grace        int
	}{
		{"directClients=false", "stop: {wait_for_copy: 40s, pause: 5s}", 60},
		{"full.stop=null", "stop: {wait_for_copy: 40s, pause: 5s}", 60},
		{"full.stop.waitForCopySeconds=600,full.stop.pauseSeconds=0", "stop: {wait_for_copy: 600s, pause: 0s}", 615},
	} {
		r := render(t, c.values)
		require.Contains(t, r["ConfigMap/tierq"].Data["full.yaml"], c.stop)
		require.Equal(t, c.grace, r["StatefulSet/tierq"].Spec.Template.Spec.Grace)
	}
}

func TestChartNamesDomains(t *testing.T) {
	r := render(t, "full.replicas=5,witness.replicas=0,spread.domains.2=zone-b")
	require.Equal(t, 4, r["PodDisruptionBudget/tierq"].Spec.MinAvailable)
	var file struct{ Hosts []struct{ Domain string } }
	require.NoError(t, yaml.Unmarshal([]byte(r["ConfigMap/tierq"].Data["full.yaml"]), &file))
	require.Equal(t, []struct{ Domain string }{{}, {"zone-b"}, {}, {}, {}}, file.Hosts)
}

func TestChartRefusesWrongValues(t *testing.T) {
	for values, want := range map[string]string{
		"witness.replicas=0":         "two full hosts need a witness",
		"full.replicas=1":            "/full/replicas",
		"full.replica=3":             "'replica' not allowed",
		"full.firstID=0":             "/full/firstID",
		"witness.firstID=2":          "/witness/firstID",
		"image.repository=":          "image.repository: name where",
		"config.data=/other":         "config.data: the chart sets this key",
		"full.storage.size=x":        "/full/storage/size",
		"spread.domains.1=a b":       "/spread/domains/1",
		"full.stop.pauseSeconds=601": "/full/stop/pauseSeconds",
		"trail.queue=trail":          "trail: name both",
		"config.trail.queue=a":       "config.trail: the chart sets this key",
		"auth.issuers[0].issuer=a":   "/auth/issuers/0",
		"config.stop.pause=1s":       "config.stop: the chart sets this key",
	} {
		out, err := helm("template tierq", values).CombinedOutput()
		require.Error(t, err, values)
		require.Contains(t, string(out), want)
	}
}
