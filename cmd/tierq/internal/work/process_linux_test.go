package work

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
	"github.com/tierq/tierq/queue/client"
)

func awaitPids(t *testing.T, out *output, n int) []string {
	fleettest.Await(t, func() bool { return len(strings.Fields(out.String())) >= n }, "%d pids", n)
	return strings.Fields(out.String())
}

func awaitGone(t *testing.T, pids []string) {
	for _, pid := range pids {
		fleettest.Await(t, func() bool {
			stat, err := os.ReadFile("/proc/" + pid + "/stat")
			return err != nil || strings.Contains(string(stat), ") Z ")
		}, "the end of process %s", pid)
	}
}

func TestNoProcessIsLeftAfter100TimeOuts(t *testing.T) {
	fleettest.Real(t, "processes")
	f := fixtureOn(t, nodetest.New(t), client.QueueSpec{}, client.GroupSpec{})
	var out output
	r := f.runner(shell(`trap "" TERM; sleep 300 & echo $$ $!; wait`, &out), 50)
	r.JobTimeout = 2 * time.Second
	f.send(numbered("job", 100)...)
	f.work(r)
	fleettest.Await(t, func() bool { return len(f.dead()) == 100 })
	for _, reason := range f.dead() {
		require.Equal(t, "the time limit of 2s has passed", reason)
	}
	awaitGone(t, awaitPids(t, &out, 2))
}

func TestAGrandchildThatKeepsThePipesOpenIsKilled(t *testing.T) {
	fleettest.Real(t, "processes")
	var out output
	d := someJob()
	d.Body = make([]byte, 1<<20)
	require.NoError(t, shell("exec 3<&0; sleep 3000 & echo $!", &out).run(t.Context(), d))
	awaitGone(t, awaitPids(t, &out, 1))
}

func TestAnInterruptedCommandIsNotAcked(t *testing.T) {
	fleettest.Real(t, "processes")
	var out output
	ctx, interrupt := context.WithCancel(t.Context())
	c, result := shell(`trap "echo bye >&2; exit 0" TERM; sleep 300 & echo $!; wait`, &out), make(chan error, 1)
	go func() { result <- c.run(ctx, someJob()) }()
	awaitPids(t, &out, 1)
	interrupt()
	require.Equal(t, "nack: context canceled: bye", describe(<-result))
}

func TestALostLeaseEndsTheProcessGroup(t *testing.T) {
	fleettest.Real(t, "processes")
	f := newFixture(t)
	var out output
	f.send("job")
	f.work(f.runner(shell("sleep 300 & echo $$ $!; wait", &out), 1))
	pids := awaitPids(t, &out, 2)
	f.Advance(2 * lease)
	awaitGone(t, pids)
}
