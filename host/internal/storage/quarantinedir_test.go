package storage

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/internal/datadir"
)

var goldenMarks = map[string]Standing{
	`{"version":1,"quarantined":true,"heal":true,"disputed":false,"serving":0,"index":77,"reason":"outvoted",` +
		`"checksum":2073623469}` + "\n": {Quarantined: true, Heal: true, Index: 77, Reason: "outvoted"},
	`{"version":1,"quarantined":false,"heal":false,"disputed":true,"serving":2,"index":78,"reason":"",` +
		`"checksum":816971809}` + "\n": {Disputed: true, Serving: 2, Index: 78},
}

func TestStoredMarkBytes(t *testing.T) {
	for text, want := range goldenMarks {
		require.Equal(t, text, string(encodeStanding(want)))
		got, err := decodeStanding([]byte(text))
		require.NoError(t, err)
		require.Equal(t, want, got)
		for bit := range 8 * len(text) {
			b := []byte(text)
			b[bit/8] ^= 1 << (bit % 8)
			if got, err := decodeStanding(b); err == nil {
				require.Equal(t, want, got, "bit %d changes the verdict", bit)
			}
		}
	}
}

func FuzzStoredMark(f *testing.F) {
	for text := range goldenMarks {
		f.Add([]byte(text))
	}
	f.Add(bytes.Repeat([]byte("<"), 1000))
	f.Add(bytes.Repeat([]byte("€\x1b\xff"), 1000))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := decodeStanding(b)
		if err != nil {
			s = Standing{Quarantined: true, Reason: CleanReason(string(b))}
		}
		require.True(t, utf8.ValidString(s.Reason) && !strings.ContainsAny(s.Reason, "\x1b\n"))
		require.LessOrEqual(t, len(encodeStanding(s)), maxStandingBytes)
		again, err := decodeStanding(encodeStanding(s))
		require.NoError(t, err)
		require.Equal(t, s, again)
	})
}

func TestUnreadableMarkQuarantines(t *testing.T) {
	d, key := newQuarantineDir(t.TempDir()), datadir.ReplicaKey{Shard: 2, Replica: 1}
	require.Zero(t, d.standing(key))
	require.NoError(t, d.saveStanding(key, Standing{Disputed: true, Serving: 1}))
	for _, text := range []string{"", "{", "null", `{"version":2}`, strings.Repeat(" ", 2*maxStandingBytes)} {
		require.NoError(t, os.WriteFile(filepath.Join(d.of(key), standingFile), []byte(text), 0o600))
		s := d.standing(key)
		require.True(t, s.Quarantined && !s.Heal, "%.20q gives %+v", text, s)
	}
}

func TestFailedMarkStillQuarantines(t *testing.T) {
	d, key := newQuarantineDir(t.TempDir()), datadir.ReplicaKey{Shard: 2, Replica: 1}
	require.NoError(t, os.MkdirAll(filepath.Join(d.of(key), standingFile+".next", "in-the-way"), 0o700))
	require.Error(t, d.saveStanding(key, Standing{Disputed: true, Serving: 1}))
	require.Zero(t, d.standing(key))
	require.Error(t, d.saveStanding(key, Standing{Quarantined: true}))
	require.True(t, d.standing(key).Quarantined)
}

func TestOldestEvidenceGoesFirst(t *testing.T) {
	d := newQuarantineDir(t.TempDir())
	d.maxBytes = 350 << 10
	data := func(key datadir.ReplicaKey) []byte {
		return bytes.Repeat([]byte{byte(key.Shard), byte(key.Replica)}, 50<<10)
	}
	require.NoError(t, d.saveStanding(datadir.ReplicaKey{Shard: 9, Replica: 1}, Standing{Quarantined: true}))
	for _, key := range []datadir.ReplicaKey{
		{Shard: 9, Replica: 1}, {Shard: 3, Replica: 9}, {Shard: 4, Replica: 1}, {Shard: 3, Replica: 10},
	} {
		require.NoError(t, d.saveEvidence(key, data(key)))
	}
	for shard, want := range map[uint64][]byte{
		9: nil, 4: data(datadir.ReplicaKey{Shard: 4, Replica: 1}), 3: data(datadir.ReplicaKey{Shard: 3, Replica: 10}),
	} {
		got, err := d.evidence(shard)
		require.NoError(t, err)
		require.True(t, bytes.Equal(want, got), "shard %d", shard)
	}
	require.True(t, d.standing(datadir.ReplicaKey{Shard: 9, Replica: 1}).Quarantined, "a mark never makes room")
}
