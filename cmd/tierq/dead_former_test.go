package main

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

// followAdvice runs the command that an output advises, and returns its output.
func (p postOffice) followAdvice(out string) string {
	p.Helper()
	advised := regexp.MustCompile("`tierq ([^`]*)`").FindStringSubmatch(out)
	require.NotNil(p, advised, out)
	return p.do(advised[1])
}

func TestLettersFollowAReplacedGroup(t *testing.T) { fleettest.Run(t, testLettersFollowAReplacedGroup) }

func testLettersFollowAReplacedGroup(t *testing.T) {
	p := newPostOffice(t, "", "")
	p.bury("q", "w", 5, "no", "")
	p.do("group create q successor --start latest --dead-letter-queue dead")
	p.prints(`^MOVED\n0\ntierq: the group has dead letters in the dead-letter queue dead, .* --former-group w`,
		"message move q --group w --all --to-group successor --keep-dead")
	p.do("group delete q w")

	const owners = `tierq: the dead-letter queue dead has 5 dead letters of group w of queue q: `
	p.prints(`^MATCHED\n0\n`+owners, "dead redrive q --group successor --all --dry-run")
	p.prints(owners+`.*repeat the command with --former-queue q --former-group w\n$`,
		"dead redrive q --group successor --reason no")
	nothing := p.do("dead redrive q --group successor --all")
	require.Regexp(t, `^REDRIVEN +SKIPPED\n0 +0\n`+owners, nothing)

	p.bury("q", "successor", 1, "own", "")
	const former = " q --group successor --former-group w "
	p.prints(`^ADDRESS.*\n(\d .* no .* moved .*\n){5}$`, "dead list"+former)
	p.prints(`^MATCHED\n5\n$`, "dead redrive"+former+"--all --dry-run")
	p.prints(`^PURGED\n1\n$`, "dead purge"+former+"5")
	p.prints(redriven(1, 0), "dead redrive"+former+"1")
	require.Regexp(t, redriven(3, 0), p.followAdvice(nothing))
	require.Equal(t, numberedBodies(4), p.take("q", "successor", 4, ""))
	p.prints(`^ADDRESS.*\n\d .* own .*\n$`, "dead list q --group successor --moved")
}

func TestLettersFollowALargerQueue(t *testing.T) { fleettest.Run(t, testLettersFollowALargerQueue) }

func testLettersFollowALargerQueue(t *testing.T) {
	for _, sizes := range [][2]string{{"2", "5"}, {"5", "1"}} {
		t.Run(sizes[0]+" to "+sizes[1], func(t *testing.T) {
			p := newPostOffice(t, "--ordering key --partitions "+sizes[0], "")
			keys := []string{"a", "b", "c", "d"}
			for _, key := range keys {
				p.send("q", 5, "--key "+key)
			}
			p.do("message bury q --group w --text m0004") // The letters die out of order.
			p.buryAll("q", "w")
			p.do("queue delete q")
			p.do("queue create new --ordering key --partitions " + sizes[1])
			p.do("group create new w")

			const redrive = "dead redrive new --group w --former-queue q "
			p.prints("name the queue that has the dead letters", redrive+"--all")
			p.prints("addresses belong to one partition of the former queue", redrive+"--dead-letter-queue dead 1")
			p.prints("cannot be combined with --from", redrive+"--all --from 2")
			p.prints(redriven(20, 0), redrive+"--all --dead-letter-queue dead")
			for _, key := range keys {
				p.prints(`(?s)m0001.*m0002.*m0003.*m0004.*m0005`, "browse new --key "+key)
			}
			p.unfinished("new", "w", 20)
			p.prints(`^[^\n]*\n$`, "browse dead")
		})
	}
}
