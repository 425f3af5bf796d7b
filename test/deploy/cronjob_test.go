//go:build linux && deploy

package deploy

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChartBackupIsNoHost(t *testing.T) {
	require.NotContains(t, render(t), "CronJob/tierq-backup")
	r := render(t, "backup.enabled=true,backup.claim=backups,backup.tokenSecret=saver,backup.keep=3",
		"service.port=443,secrets.tls=peers,secrets.apiTLS=api,secrets.operatorToken=operator")
	job := r["CronJob/tierq-backup"].Spec
	require.Equal(t, "Forbid", job.ConcurrencyPolicy)
	pod := job.Job.Spec.Template
	for _, name := range []string{"PodDisruptionBudget/tierq", "Service/tierq", "Service/tierq-hosts"} {
		require.False(t, r[name].selects(t, pod), name)
	}
	api := r["NetworkPolicy/tierq"].Spec.Ingress[0]
	require.True(t, api.Ports[0].Port == "7188" && api.From == nil, "the policy lets the job in")

	c := pod.Spec.Containers[0]
	require.Equal(t, []string{"snapshot", "run", "/backup/tierq", "--keep", "3"}, c.Args)
	env, secrets := map[string]string{}, map[string][]struct{ Key string }{}
	for _, e := range c.Env {
		env[e.Name] = e.Value
	}
	require.Equal(t, map[string]string{
		"TIERQ_ADDR": "tierq.shop.svc.cluster.local:443", "TIERQ_CA": "/etc/tierq/ca/ca.crt",
		"TIERQ_TOKEN_FILE": "/etc/tierq/token/token",
	}, env)
	for _, v := range pod.Spec.Volumes[1:] {
		secrets[v.Secret.Name] = v.Secret.Items
	}
	require.Equal(t, map[string][]struct{ Key string }{"saver": nil, "api": {{"ca.crt"}}}, secrets,
		"the job gets neither the operator's token nor a private key")
}
