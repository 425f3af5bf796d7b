package disk

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func create(t *testing.T, d *Disk, name, text string) *Inode {
	n, errno := d.Create(Name{d.Root(), name}, false)
	require.Zero(t, errno)
	write(t, n, 0, text)
	return n
}

func write(t *testing.T, n *Inode, off int64, text string) {
	written, errno := n.WriteAt([]byte(text), off)
	require.Zero(t, errno)
	require.Equal(t, len(text), written)
}

const missing = "(missing)"

func read(d *Disk, name string) string {
	n := Name{d.Root(), name}.Inode()
	if n == nil {
		return missing
	}
	b := make([]byte, n.Size())
	return string(b[:n.ReadAt(b, 0)])
}

// outcomes returns all that the file "f" holds after a power loss, over many seeds.
func outcomes(model Model, before func(*Disk)) map[string]bool {
	all := map[string]bool{}
	for seed := range uint64(200) {
		d := New(model, 1<<20)
		before(d)
		d.LosePower(rand.New(rand.NewPCG(seed, 0)))
		all[read(d, "f")] = true
	}
	return all
}

func TestSyncedDataSurvives(t *testing.T) {
	for _, model := range []Model{Ordered, Strict, Torn} {
		require.Equal(t, map[string]bool{"new": true}, outcomes(model, func(d *Disk) {
			create(t, d, "f", "old").BeginSync().End()
			create(t, d, "next", "new").BeginSync().End()
			require.Zero(t, d.Rename(Name{d.Root(), "next"}, Name{d.Root(), "f"}))
			d.Root().BeginSync().End()
			require.EqualValues(t, 3, d.Used())
		}), model)
	}
}

func TestANameNeedsTheSyncOfItsDirectory(t *testing.T) {
	synced := func(d *Disk) { create(t, d, "f", "text").BeginSync().End() }
	require.Equal(t, map[string]bool{"text": true}, outcomes(Ordered, synced))
	require.Equal(t, map[string]bool{missing: true}, outcomes(Strict, synced))
	require.Equal(t, map[string]bool{"text": true, missing: true}, outcomes(Torn, synced))
}

func TestUnsyncedSectors(t *testing.T) {
	a, b, hole := strings.Repeat("a", sectorBytes), strings.Repeat("b", sectorBytes), string(zeros.b[:sectorBytes])
	appended := func(d *Disk) {
		n := create(t, d, "f", "")
		d.Root().BeginSync().End()
		write(t, n, 0, a+b)
	}
	require.Equal(t, map[string]bool{"": true}, outcomes(Strict, appended))
	require.Equal(t, map[string]bool{"": true, a + b: true}, outcomes(Ordered, appended))
	require.Equal(t, map[string]bool{"": true, a + b: true, a + hole: true, hole + b: true, hole + hole: true},
		outcomes(Torn, appended))
}

func TestASyncCoversOnlyWhatWasWrittenBeforeIt(t *testing.T) {
	require.Equal(t, map[string]bool{"first": true}, outcomes(Strict, func(d *Disk) {
		n := create(t, d, "f", "first")
		d.Root().BeginSync().End()
		s := n.BeginSync()
		write(t, n, 0, "second")
		s.End()
		n.BeginSync()
	}))
}

func TestNoLaterSyncSavesThePagesOfAFailedSync(t *testing.T) {
	require.Equal(t, map[string]bool{"\x00\x00\x00\x00": true}, outcomes(Ordered, func(d *Disk) {
		n := create(t, d, "f", "text")
		n.BeginSync().Fail()
		n.BeginSync().End()
		require.Equal(t, "text", read(d, "f"))
	}))
}

func TestAFullDiskTakesAPartAndThenNothing(t *testing.T) {
	d := New(Strict, 10)
	n := create(t, d, "f", "123456")
	written, errno := n.WriteAt(bytes.Repeat([]byte("x"), 6), 6)
	require.Equal(t, 4, written)
	require.Zero(t, errno)
	_, errno = n.WriteAt([]byte("x"), 10)
	require.Equal(t, syscall.ENOSPC, errno)
	write(t, n, 0, "over")
	require.Zero(t, d.Remove(Name{d.Root(), "f"}, false))
	create(t, d, "g", "0123456789")
}

func TestAFlippedBitOutlastsAPowerLoss(t *testing.T) {
	d := New(Strict, 1<<20)
	n := create(t, d, "f", "abc")
	n.BeginSync().End()
	d.Root().BeginSync().End()
	write(t, n, 0, "x")
	n.Flip(1, 0)
	require.Equal(t, "xcc", read(d, "f"))
	d.LosePower(rand.New(rand.NewPCG(1, 1)))
	require.Equal(t, "acc", read(d, "f"))
}

func TestACloneKeepsWhatTheDiskHad(t *testing.T) {
	d := New(Strict, 1<<20)
	n := create(t, d, "f", "abc")
	c := d.Clone()
	write(t, n, 0, "x")
	c.LosePower(rand.New(rand.NewPCG(1, 1)))
	require.Equal(t, "abc", read(c, "f"))
	require.Equal(t, "xbc", read(d, "f"))
	require.Equal(t, d.Used(), c.Used())
}
