//go:build linux

package measure

import (
	"context"
	"flag"
	"fmt"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

var grayRoundTripFlag = flag.Duration("gray-round-trip", 0,
	"the round trip to the witness in TestGrayFarWitness, which does not run without it")

const (
	farSampleTime = 10 * time.Second
	// witnessPause is long enough to make a partition read-only. Some pauses also cause an election, which ends that
	// state in another way, so the test makes several.
	witnessPause  = 600 * time.Millisecond
	witnessPauses = 5
)

// TestGrayFarWitness measures publishes beside a far witness: while all is well, after a kill of the leader's host, and
// after a pause of the witness on top of that.
func TestGrayFarWitness(t *testing.T) {
	rig.NeedsProcesses(t)
	roundTrip := *grayRoundTripFlag
	if roundTrip <= 0 {
		t.Skip("takes a minute: ask for it with -gray-round-trip=300ms")
	}
	lan := rig.NewLAN(t)
	f := lan.LayFleet(2)
	delay := lan.Delay(f.Witness())
	delay.SetRoundTrip(roundTrip) // The fleet must also form at that distance.
	f.StartAll()
	began := time.Now()
	require.NoError(t, f.Witness().Ready())
	require.GreaterOrEqual(t, time.Since(began), roundTrip, "a call to the witness")
	s := newSampler(f, nil)
	s.awaitSuccess("the first publish succeeds")
	what := fmt.Sprint("witness at ", roundTrip)

	delay.SetRoundTrip(0)
	near := s.sample(farSampleTime)
	delay.SetRoundTrip(roundTrip)
	far := s.sample(farSampleTime)
	account.Measured(t, "near witness, all hosts run: %v", near)
	account.Measured(t, "%s, all hosts run: %v; ratio of the medians %s", what, far, far.ratioTo(near))

	f.AwaitTwoCopies("q")
	leader := f.LeaderHost("q")
	survivor := f.Other(leader)
	leader.Kill()
	s.publish = publishWithoutRepeat(survivor)
	took := s.awaitSuccess("a publish succeeds after the kill")
	account.Measured(t, "%s, leader killed: the first success after %v, then %v", what, took, s.sample(farSampleTime))

	for range witnessPauses {
		term := rig.MustStats(t, survivor, "q").Partitions[0].Term
		took := recoverFromPause(s, f.Witness())
		after := s.sample(farSampleTime / witnessPauses)
		account.Measured(t, "%s, leader killed, witness paused for %v: the first success after %v, %d elections, "+
			"then %v", what, witnessPause, took, rig.MustStats(t, survivor, "q").Partitions[0].Term-term, after)
	}
	s.requireStored()
}

// recoverFromPause pauses the witness during a publish, and returns the time from the pause's end until a later publish
// has succeeded.
func recoverFromPause(s *sampler, witness *rig.Host) time.Duration {
	witness.Pause()
	answered := make(chan error, 1)
	go func() { answered <- s.publishOnce() }()
	<-time.After(witnessPause)
	witness.Resume()
	resumed := time.Now()
	s.f.T.Logf("the error of the publish during the pause: %v", <-answered)
	s.awaitSuccess("a publish succeeds after the witness's pause")
	return time.Since(resumed).Round(time.Millisecond)
}

// publishWithoutRepeat calls one host. The Go client would repeat a refused publish, and so hide the refusal.
func publishWithoutRepeat(h *rig.Host) func(context.Context) error {
	return func(ctx context.Context) error {
		req := &tierqv1.PublishRequest{Queue: "q", Messages: []*tierqv1.OutMessage{{Body: []byte("sample")}}}
		res, err := h.Stubs().Queue.Publish(ctx, connect.NewRequest(req))
		if err == nil && res.Msg.Results[0].Code != 0 {
			return &code.Error{Code: code.Code(res.Msg.Results[0].Code)}
		}
		return err
	}
}
