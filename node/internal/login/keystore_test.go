package login

import (
	"bytes"
	"context"
	"encoding/json"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/internal/issuertest"
	"github.com/tierq/tierq/queue/code"
)

type memoryFile struct{ content []byte }

func (f *memoryFile) Read() ([]byte, error) { return f.content, nil }

func (f *memoryFile) Replace(content []byte) error {
	f.content = content
	return nil
}

// restarts is one host's data directory and its issuer.
type restarts struct {
	*testing.T
	*issuertest.Issuer
	file memoryFile
	stop func()
}

// withRestarts begins with a host that has fetched the keys just now.
func withRestarts(t *testing.T, test func(r *restarts, v *Verifier, token string)) {
	faketime.Test(t, func(t *testing.T) {
		r := &restarts{T: t, Issuer: issuertest.New("https://login.example"), stop: func() {}}
		defer func() { r.stop() }()
		v, token := r.restart(Source{Name: r.URL}), r.Token(100*time.Hour, nil)
		require.Equal(t, code.OK, codeOf(v, token))
		require.Empty(t, v.Problems())
		test(r, v, token)
	})
}

// restart returns after the first fetch.
func (r *restarts) restart(s Source) *Verifier {
	r.stop()
	v := offline(verifierOf(s), r.Issuer)
	ctx, cancel := context.WithCancel(r.Context())
	var running sync.WaitGroup
	running.Go(func() { v.Run(ctx, &r.file) })
	r.stop = func() { cancel(); running.Wait() }
	pass(fetchTimeout)
	return v
}

func (r *restarts) restartInOutage() *Verifier {
	r.Down.Store(true)
	return r.restart(Source{Name: r.URL})
}

func (r *restarts) requireProblem(v *Verifier, trouble Trouble, text string) {
	require.Len(r, v.Problems(), 1)
	require.Equal(r, trouble, v.Problems()[0].Trouble)
	require.Contains(r, v.Problems()[0].Detail, text)
	require.Equal(r, trouble == NoKeys, v.LacksKeys())
}

func TestStoredKeysLastForADay(t *testing.T) {
	withRestarts(t, func(r *restarts, v *Verifier, token string) {
		r.Down.Store(true)
		pass(time.Hour)
		r.requireProblem(v, StaleKeys, "after a restart until")
		v = r.restartInOutage()
		require.Equal(r, code.OK, codeOf(v, token))
		r.requireProblem(v, StaleKeys, "for another 22h59m")
		pass(22 * time.Hour)
		v = r.restartInOutage()
		require.Equal(r, code.OK, codeOf(v, token))
		pass(time.Hour)
		require.Equal(r, code.Unavailable, codeOf(v, token), "no restart extends the time")
		r.requireProblem(v, NoKeys, "frozen")
		v = r.restartInOutage()
		require.Equal(r, code.Unavailable, codeOf(v, token))
		r.Down.Store(false)
		pass(fetchTimeout + fetchPause)
		require.Equal(r, code.OK, codeOf(v, token))
		require.Empty(r, v.Problems())
	})
}

func TestAFetchEndsTheTimeLimitOfStoredKeys(t *testing.T) {
	withRestarts(t, func(r *restarts, _ *Verifier, token string) {
		v := r.restartInOutage()
		r.Down.Store(false)
		pass(2 * storedKeysLife)
		require.Equal(r, code.OK, codeOf(v, token))
		require.Equal(r, code.OK, codeOf(r.restartInOutage(), token))
	})
}

func TestAWithdrawalReachesTheStoredKeys(t *testing.T) {
	for text, want := range map[string]string{`{"keys":[]}`: "it is empty", `{"keys":[{}]}`: "all are skipped"} {
		withRestarts(t, func(r *restarts, v *Verifier, token string) {
			r.Replaced.Store(&text)
			pass(10 * time.Minute)
			r.requireProblem(v, NoUsableKey, want)
			require.NotEqual(r, code.OK, codeOf(r.restartInOutage(), token))
		})
	}
}

func TestStoredKeysBelongToOneConfiguration(t *testing.T) {
	for _, s := range []Source{{JWKSURL: "https://other.example"}, {CA: "ca.pem"}, {JWKSFile: "keys.json"}} {
		withRestarts(t, func(r *restarts, _ *Verifier, token string) {
			r.Down.Store(true)
			s.Name = r.URL
			require.Equal(r, code.Unavailable, codeOf(r.restart(s), token))
			require.Equal(r, code.Unavailable, codeOf(r.restartInOutage(), token), "the old keys do not return")
		})
	}
}

const goldenStore = `{"Version":1,"Sets":{"2c0e635ab5c3072027503864c4035c97067c56c00c499c82da8a13e5cc59a5dd":` +
	`{"ReadMs":1800000000000,"JWKS":{"keys":[]}}},"Checksum":2576898890}`

func TestFormatOfStoredKeys(t *testing.T) {
	source := Source{Name: "https://login.example"}.fingerprint()
	sets := map[string]storedSet{source: {1_800_000_000_000, json.RawMessage(`{"keys":[]}`)}}
	require.Equal(t, goldenStore, string(encodeStore(sets)))
	require.Equal(t, sets, openKeyStore(&memoryFile{[]byte(goldenStore)}, []string{source}, zap.NewNop()).sets)
	for _, change := range [][2]string{{"18000", "19000"}, {`"Version":1`, `"Version":2`}, {"}}}", ""}} {
		file := &memoryFile{bytes.Replace([]byte(goldenStore), []byte(change[0]), []byte(change[1]), 1)}
		require.Empty(t, openKeyStore(file, []string{source}, zap.NewNop()).sets)
		require.Nil(t, file.content)
	}
}

func FuzzDecodeStore(f *testing.F) {
	f.Add([]byte(goldenStore))
	f.Fuzz(func(t *testing.T, content []byte) {
		if sets, err := decodeStore(content); err == nil {
			require.Equal(t, content, encodeStore(sets))
		}
	})
}
