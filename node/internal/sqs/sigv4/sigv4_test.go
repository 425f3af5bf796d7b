package sigv4

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const secret = "made-up secret"

var signedAt = time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC)

// signed returns requests that botocore has signed with secret at signedAt.
func signed(t testing.TB) (requests map[string]string) {
	data, err := os.ReadFile("testdata/botocore.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(data, &requests))
	return requests
}

func check(text, secret string, now time.Time) error {
	r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(text)))
	if err != nil {
		return err
	}
	body, err := io.ReadAll(r.Body)
	if err != nil || !Present(r) {
		return io.ErrUnexpectedEOF
	}
	s := Of(r)
	if err := s.CheckClaims(now); err != nil {
		return err
	}
	return s.Verify(secret, body)
}

func TestSignaturesOfBotocore(t *testing.T) {
	for name, text := range signed(t) {
		require.NoError(t, check(text, secret, signedAt), name)
		require.ErrorIs(t, check(text, secret+"x", signedAt), ErrMismatch, name)
		require.ErrorIs(t, check(strings.Replace(text, "orders", "ordert", 1), secret, signedAt), ErrMismatch, name)
		require.ErrorIs(t, check(strings.Replace(text, ":7188", ":7189", 1), secret, signedAt), ErrMismatch, name)
	}
}

func TestAddedPartsBreakASignature(t *testing.T) {
	all := signed(t)
	for _, text := range []string{
		strings.Replace(all["form"], "Host:", "X-Amz-Target: AmazonSQS.PurgeQueue\r\nHost:", 1),
		strings.Replace(all["form"], "/orders", "/orders?QueueUrl=other", 1),
		strings.Replace(all["presigned"], "?", "?QueueUrl=other;x&", 1),
		strings.Replace(all["presigned"], "X-Amz-Expires=3600", "X-Amz-Expires=3601", 1),
		strings.Replace(all["presigned"], "\r\n\r\n", "\r\nContent-Length: 1\r\n\r\nx", 1),
		strings.Replace(all["json"], "ListQueues", "PurgeQueue", 1),
		strings.Replace(all["json"], "/sqs/", "/sns/", 1),
		strings.Replace(all["json"], ";host;", ";", 1),
	} {
		require.Error(t, check(text, secret, signedAt), text)
	}
}

func TestSignaturesExpire(t *testing.T) {
	all := signed(t)
	for name, life := range map[string]time.Duration{"json": 15 * time.Minute, "presigned": time.Hour} {
		for _, edge := range []time.Duration{-15 * time.Minute, life} {
			require.NoError(t, check(all[name], secret, signedAt.Add(edge)), name)
			require.ErrorContains(t, check(all[name], secret, signedAt.Add(edge+edge/100)), "Signature expired", name)
		}
	}
	week := strings.Replace(all["presigned"], "X-Amz-Expires=3600", "X-Amz-Expires=604801", 1)
	require.ErrorContains(t, check(week, secret, signedAt), "X-Amz-Expires")
}

func FuzzSignature(f *testing.F) {
	for _, text := range signed(f) {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) { require.Error(t, check(text, "another secret", signedAt)) })
}

func TestSignatureCoversTheNormalPath(t *testing.T) {
	form := signed(t)["form"]
	at := func(path string) error {
		return check(strings.Replace(form, "/000000000000/orders", path, 1), secret, signedAt)
	}
	for _, same := range []string{"//000000000000//orders", "/000000000000/./orders", "/a/../000000000000/orders"} {
		require.NoError(t, at(same), same)
	}
	for _, other := range []string{"/000000000000/orders/", "/000000000000/orders/../other", "/000000000000%2Forders"} {
		require.ErrorIs(t, at(other), ErrMismatch, other)
	}
}
