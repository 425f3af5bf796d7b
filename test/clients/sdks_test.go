//go:build linux && clients

package clients

import (
	"encoding/json"
	"flag"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestSDKs takes each SDK through all 23 actions. The fleet requires tokens, so each SDK's signer meets our check.
func TestSDKs(t *testing.T) {
	t.Parallel()
	f := newFleet(t, withTokens)
	for i, s := range []struct {
		name     string
		command  []string
		presigns bool
	}{
		{"go-v2", []string{installed(t, "golang"), "v2"}, false},
		{"go-v1-query", []string{installed(t, "golang"), "v1"}, false},
		{"js", []string{"node", "bridge.js"}, false},
		{"boto3", []string{installed(t, "python/bin/python"), "bridge.py"}, false},
		{"boto3-query", []string{installed(t, "python-query/bin/python"), "bridge.py"}, true},
	} {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			p := f.tenantPlace(t, s.name, f.Hosts[i%len(f.Hosts)])
			b := newBridge(t, p, s.command...)
			run := func(name string, test func(*testing.T, sdk)) {
				t.Run(name, func(t *testing.T) { test(t, sdk{b, t}) })
			}
			run("queues", testQueues)
			run("attributes", testAttributes)
			run("refusals", testRefusals)
			run("batches", testBatches)
			run("fifo", testFIFO)
			run("dead letters", testDeadLetters)
			if s.presigns {
				run("presigned", testPresigned)
			}
			t.Run("wrong secret", func(t *testing.T) { testWrongSecret(t, p, s.command) })
			if !t.Failed() && !filtered() {
				require.Len(t, b.succeeded, 23, "actions")
			}
		})
	}
	t.Run("sqs-consumer", func(t *testing.T) {
		t.Parallel()
		f.tenantPlace(t, "sqs-consumer", f.Hosts[2]).run(t, "node", "jobs.js")
	})
	t.Run("celery", func(t *testing.T) {
		t.Parallel()
		testCelery(t, f.tenantPlace(t, "celery", f.Hosts[0]))
	})
}

// filtered reports whether -run may leave out some cases of an SDK.
func filtered() bool { return strings.Count(flag.Lookup("test.run").Value.String(), "/") > 1 }

func testWrongSecret(t *testing.T, p place, command []string) {
	const variable = "AWS_SHARED_CREDENTIALS_FILE="
	at := slices.IndexFunc(p.env, func(v string) bool { return strings.HasPrefix(v, variable) })
	right, err := os.ReadFile(strings.TrimPrefix(p.env[at], variable))
	require.NoError(t, err)
	wrong := regexp.MustCompile(`(aws_secret_access_key = ).*`).ReplaceAll(right, []byte("${1}wrong"))
	file := filepath.Join(t.TempDir(), "credentials")
	require.NoError(t, os.WriteFile(file, wrong, 0o600))
	p.env = slices.Concat(p.env, []string{variable + file})
	a := sdk{newBridge(t, p, command...), t}.try("ListQueues", fields{})
	require.Equal(t, "SignatureDoesNotMatch", a.Code, a.Error)
}

func testPresigned(t *testing.T, s sdk) {
	q := s.create("presigned", nil)
	const body = "signed: a+b c/ä&~*"
	var url string
	a := s.exchange(fields{"action": "SendMessage", "input": q.with(fields{"MessageBody": body}), "presign": true})
	require.NoError(t, json.Unmarshal(a.Output, &url))
	get := func(url string, status int) string {
		require.True(t, strings.HasPrefix(url, "http://127.0.0.1:"), url)
		res, err := web.Get(url)
		require.NoError(t, err)
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		require.Equal(t, status, res.StatusCode, "%s\n%s", url, text)
		return string(text)
	}
	changed := strings.Replace(url, "MessageBody=signed", "MessageBody=changed", 1)
	require.Contains(t, get(changed, http.StatusForbidden), "SignatureDoesNotMatch")
	require.Contains(t, get(url, http.StatusOK), digest([]byte(body)))
	require.Equal(t, []string{body}, bodies(q.receive(1, nil)))
	q.awaitCounts("0", "1")
}
