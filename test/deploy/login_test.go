//go:build linux && deploy

package deploy

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"gopkg.in/yaml.v3"
)

// TestChartFilesPassTheCheck covers the combinations of Secrets that the chart admits.
func TestChartFilesPassTheCheck(t *testing.T) {
	t.Parallel()
	for _, values := range []string{
		"trail.tenant=ops,trail.queue=audit",
		"secrets.apiTLS=api",
		"secrets.tls=peers",
		"secrets.tls=peers,secrets.operatorToken=operator,trail.tenant=ops,trail.queue=audit,trail.required=true",
	} {
		c := newCluster(t, values)
		c.secrets = secretsOfShop(t)
		for _, p := range []*pod{c.create("tierq-1"), c.create("tierq-witness-101")} {
			p.run("tierq", "config", "check", p.spec().Args[2])
		}
	}
}

func secretsOfShop(t *testing.T) map[string]map[string]string {
	return map[string]map[string]string{
		"operator": {"token": fmt.Sprintf("tierq-%064x", 1)},
		"company":  tlsSecret(t, "company"),
		"peers":    tlsSecret(t, "*.tierq-hosts.shop.svc.cluster.local"),
		"api":      tlsSecret(t, "tierq.shop.svc.cluster.local"),
	}
}

// TestChartWithLogin checks the manual's values in each role's pod. No host starts, so no issuer is called.
func TestChartWithLogin(t *testing.T) {
	t.Parallel()
	_, section, _ := strings.Cut(readFile(t, repository, "docs/deploy/README.md"), "### Login and audit log")
	values := filepath.Join(t.TempDir(), "values.yaml")
	writeFile(t, values, strings.TrimPrefix(strings.Split(section, "```")[1], "yaml"))
	c := newCluster(t, values, "secrets.issuers=company,auth.issuers[0].ca=/etc/tierq/issuers/ca.crt")
	c.secrets = secretsOfShop(t)
	full, witness := c.create("tierq-1"), c.create("tierq-witness-101")
	for _, p := range []*pod{full, witness} {
		p.run("tierq", "config", "check", p.spec().Args[2])
	}
	var file struct {
		Auth  struct{ Issuers []map[string]any }
		Trail struct{ Tenant, Queue string }
	}
	require.NoError(t, yaml.Unmarshal([]byte(c.release["ConfigMap/tierq"].Data["full.yaml"]), &file))
	require.Equal(t, "ops/trail", file.Trail.Tenant+"/"+file.Trail.Queue)
	require.Len(t, file.Auth.Issuers, 2)
	token := fmt.Sprint(file.Auth.Issuers[0]["token_file"])
	require.Equal(t, "the.pods.token", readFile(t, full.root, token))
	require.NoFileExists(t, filepath.Join(witness.root, token))
	require.NotContains(t, file.Auth.Issuers[1], "token_file", "only the API server gets the pod's token")

	for _, without := range []string{"auth.cluster.rules=null", "auth=null,trail=null"} {
		require.NotContains(t, output(t, helm("template tierq", values, without)), "serviceAccountToken")
	}
	out, err := helm("template tierq", values, "secrets.operatorToken=").CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "set secrets.operatorToken")
}
