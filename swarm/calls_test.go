package swarm

import (
	"encoding/json"
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var rewrite = flag.Bool("rewrite", false, "write testdata/round.txt anew; then read the diff")

const goldenRound = "testdata/round.txt"

// The golden file has the calls of two rounds to one host, and the files that they leave there.
func TestRoundGolden(t *testing.T) {
	var text string
	inFleet(t, 2, AuditOptions{}, func(f *fleet) {
		for _, h := range f.hosts {
			f.change(h.id, func(r *fakeReplica) { r.pairs = map[string]string{message(5000): "body"} })
		}
		var requests []request
		f.onCall = func(_ uint64, q request) error {
			f.locked(func() { requests = append(requests, q) })
			return nil
		}
		for _, do := range []harm{changed(5001), rotten(5000)} {
			do(f, 2)
			f.check()
		}
		for _, q := range requests {
			raw, err := json.Marshal(q)
			require.NoError(f.t, err)
			text += "> " + string(raw) + "\n< " + f.wire[q.Op][0] + "\n"
			f.wire[q.Op] = f.wire[q.Op][1:]
		}
		raw, err := os.ReadFile(f.host(2).dir + "/2.json")
		require.NoError(f.t, err)
		text += "record " + string(raw) + "\nevidence " + string(f.host(2).evidence) + "\n"
	})
	text = regexp.MustCompile(`"round":\d+`).ReplaceAllString(text, `"round":7`)
	text = regexp.MustCompile(`"\d{4}-\d\d-\d\dT[^"]+"`).ReplaceAllString(text, `"2000-01-01T00:00:00Z"`)
	if *rewrite {
		require.NoError(t, os.WriteFile(goldenRound, []byte(text), 0o644))
	}
	want, err := os.ReadFile(goldenRound)
	require.NoError(t, err)
	require.Equal(t, string(want), text)
}

// No request may end the process, leave a snapshot open, or keep a later round from its verdict.
func FuzzServe(f *testing.F) {
	golden, err := os.ReadFile(goldenRound)
	require.NoError(f, err)
	for line := range strings.Lines(string(golden)) {
		if q, ok := strings.CutPrefix(line, "> "); ok {
			f.Add([]byte(q))
		}
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		inFleet(t, 2, AuditOptions{}, func(f *fleet) {
			_, err := f.host(1).Propose(f.t.Context(), theShard, 1)
			require.NoError(f.t, err)
			f.pass(time.Second)
			if out, err := f.host(2).audit.Serve(f.t.Context(), raw); err == nil {
				require.NoError(f.t, json.Unmarshal(out, new(response)))
			}
			require.NotEmpty(f.t, f.check().Verdict)
		})
	})
}
