//go:build linux && deploy

package deploy

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node"
)

// TestChartRefusesWhatAHostWould lists values whose file `tierq config check` refuses, or that cannot work.
func TestChartRefusesWhatAHostWould(t *testing.T) {
	t.Parallel()
	const (
		secure = "secrets.tls=peers,secrets.operatorToken=operator,"
		trail  = "trail.tenant=ops,trail.queue=audit,"
	)
	issuer := func(n, more string) string {
		fields := "@issuer=https://a.example,@audience=tierq,@rules[0].claim=sub,@rules[0].value=v," +
			"@rules[0].role=consume,@rules[0].tenant=acme" + more
		return secure + strings.ReplaceAll(fields, "@", "auth.issuers["+n+"].")
	}
	render(t, issuer("0", ",@rules[0].role=operator,@rules[0].tenant="))
	const operators = ",@rules[1].claim=sub,@rules[1].role=operator,@rules[1].value="
	render(t, issuer("0", operators+"other,@audience_claim=client_id,@choose_tenant=true"))
	for values, want := range map[string]string{
		trail + "trail.required=true":                    "set secrets.operatorToken",
		trail + "trail.queue=a b":                        "/trail/queue",
		trail + "trail.tenant=_restore":                  "/trail/tenant",
		"trail.create=true":                              "trail: name both",
		"config.logs=warn":                               "logs",
		"config.log=loud":                                "/config/log",
		"config.tls_require_host_ids=true":               "share one certificate",
		issuer("0", ",@rules[0].tenant="):                "add its tenant",
		issuer("0", ",@rules[0].role=reader"):            "/rules/0/role",
		issuer("0", ",@rules[0].role=backup"):            "remove its tenant",
		issuer("0", ",@rules[0].value=a*b"):              "/rules/0/value",
		issuer("0", ",@issuer=http://a.example"):         "is not an https:// URL",
		issuer("0", ",@token_file=/etc/tierq/t"):         "token_file needs jwks_url",
		issuer("0", ",@ca=/etc/tierq/issuers/ca"):        "set secrets.issuers",
		issuer("0", ",@jwks_file=keys.json"):             "is not in the pod",
		issuer("0", ",@jwks_file=a,@ca=b"):               "the host fetches nothing",
		issuer("0", "") + "," + issuer("1", ""):          "is listed twice",
		"backup.enabled=true":                            "backup.claim: name",
		secure + "backup.enabled=true,backup.claim=some": "backup.tokenSecret",
	} {
		out, err := helm("template tierq", values).CombinedOutput()
		require.Error(t, err, values)
		require.Contains(t, string(out), want)
	}
}

func TestChartWarnsOfTokensWithoutTLS(t *testing.T) {
	notes := output(t, helm("install tierq --dry-run=client", "secrets.operatorToken=operator"))
	require.Contains(t, notes, "Without secrets.tls")
}

func TestChartAdmitsEveryKeyOfAHost(t *testing.T) {
	var schema struct {
		Properties struct {
			Config struct{ PropertyNames struct{ Enum []string } }
		}
	}
	text := readFile(t, repository, "docs/deploy/helm/tierq/values.schema.json")
	require.NoError(t, json.Unmarshal([]byte(text), &schema))
	var keys []string
	for field := range reflect.TypeFor[node.Config]().Fields() {
		if key, _, _ := strings.Cut(field.Tag.Get("yaml"), ","); key != "" && key != "-" {
			keys = append(keys, key)
		}
	}
	require.ElementsMatch(t, keys, schema.Properties.Config.PropertyNames.Enum)
}

func TestChartTakesAnyReleaseNameAndAParent(t *testing.T) {
	for release, service := range map[string]string{"1q": "tierq-1q", "a.b": "a-b-tierq", "q": "q-tierq"} {
		out := output(t, helm("template "+release, "enabled=true,global.imageRegistry=r"))
		require.Contains(t, out, "kind: Service\nmetadata:\n  name: "+service+"\n")
	}
}
