package partition

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// watchedFleet knows of a lost quorum if lost is set.
type watchedFleet struct {
	heardFleet
	lost *code.Error
}

func (f watchedFleet) NoQuorum(uint64) *code.Error { return f.lost }

func TestWaitingPublishesHearOnlyOfALostQuorum(t *testing.T) {
	for name, c := range map[string]struct {
		lost             *code.Error
		read             time.Duration
		refused, unknown bool
	}{
		"commits are slow": {read: lateRead},
		"reads fail too":   {read: time.Hour, refused: true},
		"hosts are silent": {lost: code.New(code.ReadOnlyDegraded, ""), read: time.Hour, refused: true, unknown: true},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				began := time.Now()
				p := &Partition{fleet: watchedFleet{lost: c.lost}, raft: farRaft{takes: c.read}, level: newQuorumLevel()}
				p.boot, p.batcher = func() time.Duration { return time.Since(began) }, newTestBatcher(newFakeLog())
				p.level.apply = applyWatch{boot: p.boot, onlyApplying: func() bool { return false }}
				p.level.whileLate(p.answerWaiting)
				proposal, inFlight := p.level.began(0), p.loss.next()
				answers := make(chan publishOutcome, 2)
				for range 2 { // The first one is proposed, and the second one waits for it.
					done := func(out publishOutcome) { answers <- out }
					require.NoError(t, p.batcher.add(&pendingPublish{publish: publishOf("m"), done: done}))
				}

				<-time.After(QuorumAckTimeout - time.Millisecond)
				require.Empty(t, answers)
				<-time.After(2 * home.DefaultHomeLease)
				synctest.Wait()
				require.Equal(t, c.refused, len(answers) == 1)
				if c.refused {
					e := code.Of((<-answers).err)
					require.Equal(t, code.ReadOnlyDegraded, e.Code)
					require.Equal(t, code.EffectNone, e.Effect)
				}
				require.Equal(t, c.unknown, inFlight.Err() != nil)

				p.level.ended(proposal, 0, 0, p.boot())
				<-time.After(2 * home.DefaultHomeLease) // The last probe ends.
			})
		})
	}
}

func TestWaitingPublishIsRefusedWithoutItsSecondCopy(t *testing.T) {
	inPair(t, func(t *testing.T, p *Partition, r *leadingRaft, log *fakeLog) {
		p.batcher.mayPropose = p.mayPropose
		inFlight, waiting := publishLater(t.Context(), p, nil), publishLater(t.Context(), p, nil)
		r.inSync = 1
		log.wait(1).done(storedOne, 1, nil)
		require.Equal(t, code.EffectMaybe, code.Of(<-inFlight).Effect)
		require.Equal(t, tooFewCopies(), <-waiting)
		require.Len(t, log.proposals, 1)
	})
}
