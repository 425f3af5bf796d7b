package compat

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var accessKey = regexp.MustCompile(`aws_access_key_id *= *(\S+)\s+aws_secret_access_key *= *(\S+)`)

// sqs returns the answer to an action of SQS, which must succeed. The request is signed with the access key that the
// release has made.
func (p program) sqs(t *testing.T, action, body string) string {
	t.Helper()
	file, err := os.ReadFile(p.release.path("files/sqs.token.aws"))
	require.NoError(t, err)
	key := accessKey.FindStringSubmatch(string(file))
	require.NotNil(t, key, "%s", file)

	now, target := time.Now().UTC().Format("20060102T150405Z"), "AmazonSQS."+action
	const signed = "host;x-amz-date;x-amz-target"
	scope := now[:8] + "/us-east-1/sqs/aws4_request"
	canonical := fmt.Appendf(nil, "POST\n/\n\nhost:%s\nx-amz-date:%s\nx-amz-target:%s\n\n%s\n%x",
		p.addr, now, target, signed, sha256.Sum256([]byte(body)))
	toSign := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", now, scope, sha256.Sum256(canonical))
	signature := []byte("AWS4" + key[2])
	for _, part := range append(strings.Split(scope, "/"), toSign) {
		mac := hmac.New(sha256.New, signature)
		mac.Write([]byte(part))
		signature = mac.Sum(nil)
	}

	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+p.addr, strings.NewReader(body))
	require.NoError(t, err)
	req.Header.Set("Content-Type", "application/x-amz-json-1.0")
	req.Header.Set("X-Amz-Date", now)
	req.Header.Set("X-Amz-Target", target)
	req.Header.Set("Authorization", fmt.Sprintf("AWS4-HMAC-SHA256 Credential=%s/%s, SignedHeaders=%s, Signature=%x",
		key[1], scope, signed, signature))
	return fetch(t, req, "sqs "+action+" "+body)
}
