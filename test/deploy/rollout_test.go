//go:build linux && deploy

package deploy

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// apiServer answers what Helm asks of a cluster in which so many pods of the release are ready.
func apiServer(t *testing.T, full, witnesses int) (url string) {
	const sets = "/apis/apps/v1/namespaces/shop/statefulsets/"
	const set = `{"apiVersion": "apps/v1", "kind": "StatefulSet", "spec": {"replicas": %d}, "status": {%s}}`
	ready := func(n int) string {
		if n == 0 {
			return "" // Kubernetes leaves a zero out.
		}
		return fmt.Sprintf(`"readyReplicas": %d`, n)
	}
	resource := func(name, kind string) string {
		return fmt.Sprintf(`{"name": %q, "kind": %q, "namespaced": true, "verbs": ["get"]}`, name, kind)
	}
	answers := map[string]string{
		"/version":             `{"major": "1", "minor": "28", "gitVersion": "v1.28.0"}`,
		"/api":                 `{"versions": ["v1"]}`,
		sets + "tierq":         fmt.Sprintf(set, 2, ready(full)),
		sets + "tierq-witness": fmt.Sprintf(set, 1, ready(witnesses)),
		"/api/v1": `{"groupVersion": "v1", "resources": [` +
			resource("services", "Service") + "," + resource("configmaps", "ConfigMap") + "]}",
	}
	groups := ""
	for group, kind := range map[string]string{
		"apps":              resource("statefulsets", "StatefulSet"),
		"policy":            resource("poddisruptionbudgets", "PodDisruptionBudget"),
		"networking.k8s.io": resource("networkpolicies", "NetworkPolicy"),
	} {
		answers["/apis/"+group+"/v1"] = fmt.Sprintf(`{"groupVersion": "%s/v1", "resources": [%s]}`, group, kind)
		groups += fmt.Sprintf(`,{"name": %q, "versions": [{"groupVersion": "%[1]s/v1", "version": "v1"}]}`, group)
	}
	answers["/apis"] = `{"groups": [` + groups[1:] + "]}"
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if answers[r.URL.Path] == "" {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = io.WriteString(w, answers[r.URL.Path])
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func TestChartBeginsNoRolloutWhileAHostIsDown(t *testing.T) {
	run(t, "ip", "link", "set", "lo", "up")
	for _, c := range []struct {
		full, witnesses   int
		strategy, refusal string
	}{
		{2, 1, "RollingUpdate", ""},
		{1, 1, "RollingUpdate", "tierq has 1 of 2 pods ready"},
		{2, 0, "RollingUpdate", "tierq-witness has 0 of 1 pods ready"},
		{1, 0, "OnDelete", ""},
	} {
		dir := t.TempDir()
		config := filepath.Join(dir, "config")
		writeFile(t, config, fmt.Sprintf("{apiVersion: v1, kind: Config, current-context: c, "+
			"contexts: [{name: c, context: {cluster: c}}], clusters: [{name: c, cluster: {server: %q}}]}",
			apiServer(t, c.full, c.witnesses)))
		cmd := helm("template tierq --is-upgrade --dry-run=server --disable-openapi-validation --kubeconfig "+config,
			"full.updateStrategy="+c.strategy)
		cmd.Env = append(cmd.Environ(), "KUBECACHEDIR="+dir)
		if out, err := cmd.CombinedOutput(); c.refusal == "" {
			require.NoError(t, err, "%s", out)
		} else {
			require.Error(t, err)
			require.Contains(t, string(out), c.refusal)
		}
	}
}
