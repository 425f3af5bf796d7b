package lineage

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// dir is a data directory. An assignment copies it.
type dir struct {
	incarnation uint64
	file        []byte
	batch       uint64
}

// process is one run on a directory, as host 2.
type process struct {
	*Store
	refused string
}

var epoch = time.Unix(1_800_000_000, 0)

func (d *dir) open(t *testing.T) *process {
	t.Helper()
	p := &process{}
	var err error
	p.Store, err = Open(d.file, Options{
		Incarnation: d.incarnation,
		Write:       func(b []byte) error { d.file = b; return nil },
		Registered:  func() bool { return d.incarnation == 7 },
		OnOutdated:  func(why string) { p.refused = why },
	})
	require.NoError(t, err)
	return p
}

// start says hello to the given hosts, and begins a run. The clock stands still, which must not matter.
func (d *dir) start(t *testing.T, hello ...*process) *process {
	t.Helper()
	p := d.open(t)
	for _, other := range hello {
		p.Compare(1, other.Seen(2))
	}
	var err error
	p.refused, err = p.Begin(func() uint64 { return d.batch }, epoch)
	require.NoError(t, err)
	return p
}

// report returns whether the other host has taken the report.
func (p *process) report(to *process) bool {
	taken := to.Follow(2, p.Own(false)) || to.Follow(2, p.Own(true))
	p.Compare(1, to.Seen(2))
	return taken
}

func newPair(t *testing.T) (own *dir, running, other *process) {
	own, other = &dir{incarnation: 7}, (&dir{incarnation: 9}).start(t)
	running = own.start(t, other)
	own.batch = 10
	require.True(t, running.report(other))
	return own, running, other
}

func TestHealthyDirectoryIsNeverOutdated(t *testing.T) {
	own, p, other := newPair(t)
	for _, unheard := range []int{0, 1, keptRuns - 1, keptRuns, 3 * keptRuns} {
		late, lateAnswer := p.Own(true), other.Seen(2)
		for i := range unheard { // killed before any report
			own.start(t)
			own.batch += uint64(i % 2)
		}
		p = own.start(t, other)
		require.True(t, p.report(other))
		require.False(t, other.Follow(2, late), "a late report of the former process")
		p.Compare(1, lateAnswer)
		own.batch++
		require.True(t, p.report(other))
		require.Empty(t, p.refused, "after %d unheard runs", unheard)
		require.LessOrEqual(t, len(p.Own(true).Runs), keptRuns)
	}

	require.True(t, other.Follow(2, nil), "a downgrade")
	own.batch += 5
	p = own.start(t, other)
	require.True(t, p.report(other))

	require.True(t, (&dir{incarnation: 8}).start(t, other).report(other), "an empty disk")
	require.Empty(t, own.start(t, other).refused)
	require.EqualValues(t, 7, other.Seen(2).Incarnation)
}

func TestOlderCopyIsOutdated(t *testing.T) {
	for name, goOn := range map[string]func(own *dir, p, other *process){
		"a snapshot of a run":  func(own *dir, p, other *process) { own.batch++; p.report(other) },
		"a copy before a run":  func(own *dir, _, other *process) { own.start(t).report(other) },
		"a log that was reset": func(own *dir, p, other *process) { renew(t, own, other).report(other) },
	} {
		own, p, other := newPair(t)
		older := *own
		goOn(own, p, other)

		atHello := older
		require.NotEmpty(t, atHello.start(t, other).refused, name)
		atHello.batch += 100
		require.NotEmpty(t, atHello.start(t).refused, "%s: the verdict lasts", name)

		// The copy runs unheard, writes more than the original, and starts again.
		older.start(t)
		older.batch += 100
		late := older.start(t)
		require.False(t, late.report(other), name)
		require.NotEmpty(t, late.refused, name)
		require.NoError(t, late.Save())
		require.NotEmpty(t, older.start(t).refused, "%s: the verdict lasts", name)

		require.Empty(t, own.start(t, other).refused, "%s: the newest directory", name)
		p = renew(t, &older, other)
		require.True(t, p.report(other), name)
		require.Empty(t, p.refused, name)
	}
}

func renew(t *testing.T, d *dir, other *process) *process {
	p := d.open(t)
	p.Compare(1, other.Seen(2))
	require.NoError(t, p.Renew(epoch))
	d.batch = 0
	return d.start(t, other)
}

func TestCopyOfFrozenHostOutdatesTheOriginal(t *testing.T) {
	own, frozen, other := newPair(t)
	copied := *own
	twin := copied.start(t, other)
	require.True(t, twin.report(other))
	own.batch += 100
	require.False(t, frozen.report(other))
	require.NotEmpty(t, frozen.refused)
	require.True(t, twin.report(other))
	require.Empty(t, twin.refused)
}

func TestOlderLogAlone(t *testing.T) {
	own, _, _ := newPair(t)
	own.start(t)
	own.batch--
	require.Contains(t, own.start(t).refused, "older than its last start")
	own.batch++
	require.Empty(t, own.start(t).refused, "the right log is back")
}

func TestRunIsNotBegunUnsaved(t *testing.T) {
	b, err := Open(nil, Options{Write: func([]byte) error { return errors.New("disk full") }})
	require.NoError(t, err)
	_, err = b.Begin(func() uint64 { return 0 }, epoch)
	require.ErrorContains(t, err, "disk full")
}

const golden = `{"Version":1,"Floor":5,"Runs":[{"Number":6,"From":2}],"Seen":{"3":{"Incarnation":9,"Run":8,"Batch":7}},` +
	`"Verdict":{"Why":"why","Run":11},"Checksum":4026915504}` + "\n"

func TestGoldenBytes(t *testing.T) {
	r := record{Floor: 5, Runs: []run{{6, 2}}, Seen: map[uint64]point{3: {9, 8, 7}}, Verdict: &verdict{"why", 11}}
	require.Equal(t, golden, string(r.encode()))
	b, err := Open([]byte(golden), Options{})
	require.NoError(t, err)
	require.Equal(t, "why", b.Outdated())
	b.Forget(func(hostID uint64) bool { return hostID == 3 })
	require.Nil(t, b.Seen(3))

	damaged := []byte(golden)
	damaged[len(`{"Version":1,"Floor":`)]++
	_, err = Open(damaged, Options{})
	require.ErrorContains(t, err, "checksum")
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(golden))
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := decode(b); err == nil {
			again, err := decode(r.encode())
			require.NoError(t, err)
			require.Equal(t, r, again)
		}
	})
}

func TestStartGate(t *testing.T) {
	d := NewStartGate(time.Second)
	at := func(ms int) time.Time { return epoch.Add(time.Duration(ms) * time.Millisecond) }
	require.False(t, d.Admits(1, at(0)))
	d.Compared(1, at(0))
	require.True(t, d.Admits(1, at(10)))
	require.False(t, d.Admits(2, at(10)), "another host")
	for ms := 500; ms <= 5000; ms += 500 {
		require.True(t, d.Admits(1, at(ms)), "only the peer port is cut")
	}

	require.False(t, d.Admits(1, at(9000)), "a thaw")
	d.Compared(1, at(5000))
	require.False(t, d.Admits(1, at(9500)), "an answer from before the freeze")
	require.False(t, d.Admits(1, at(10_400)))
	require.True(t, d.Admits(1, at(11_000)), "no answer comes")

	d.Compared(1, at(19_500))
	require.True(t, d.Admits(1, at(20_000)), "only the Raft link was idle")
}
