package home

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

var (
	across = AckOptions{AcrossHomes: true}
	live   = AckOptions{LiveLease: true}
	both   = AckOptions{AcrossHomes: true, LiveLease: true}
	inKeys = queue.QueueOptions{Ordering: queue.OrderKey}
)

// outcome is a result as tests compare it.
type outcome struct {
	code    code.Code
	already bool
}

func outcomeOf(t *testing.T) func([]ItemResult, error) outcome {
	return func(items []ItemResult, err error) outcome {
		t.Helper()
		require.NoError(t, err)
		return outcome{items[0].Code, items[0].Already}
	}
}

func ackAs(t *testing.T, k *Keeper, o AckOptions, d Delivery) outcome {
	t.Helper()
	return outcomeOf(t)(k.AckWith(within(10*time.Second), "g", receipts(d), o))
}

func nackNow(t *testing.T, k *Keeper, d Delivery) outcome {
	t.Helper()
	return outcomeOf(t)(k.Nack(within(10*time.Second), "g", []NackItem{{Receipt: d.Receipt, HasDelay: true}}))
}

func extendBy(t *testing.T, k *Keeper, d Delivery, lease time.Duration) outcome {
	t.Helper()
	return outcomeOf(t)(k.Extend(within(10*time.Second), "g", []ExtendItem{{Receipt: d.Receipt, Lease: lease}}))
}

// failOver gives the group to the second replica, as after a crash of the first.
func failOver(r *fakeRaft, id queue.GroupID) *Keeper {
	k := r.replicas[1].open()
	synctest.Wait()
	r.replicas[0].close()
	r.giveHome(id, r.replicas[1])
	return k
}

func TestAckAcrossHomes(t *testing.T) {
	changes := map[string]func(*fakeRaft, queue.GroupID) *Keeper{
		"failover": failOver,
		"restart":  func(r *fakeRaft, _ queue.GroupID) *Keeper { return r.replicas[0].restart() },
	}
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			bubble(t, 2, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
				id := r.create("g", r.replicas[0], queue.GroupConfig{})
				r.send(4)
				ds := get(t, k, ReceiveRequest{Max: 4})
				k = change(r, id)
				require.Equal(t, []code.Code{code.StaleOwner}, ack(t, k, ds[0].Receipt))
				require.Equal(t, outcome{code.StaleOwner, false}, ackAs(t, k, live, ds[0]))
				began := r.boot()
				require.Equal(t, outcome{code.OK, false}, ackAs(t, k, across, ds[0]))
				require.GreaterOrEqual(t, r.boot()-began, DefaultHomeLease, "G5: the old home could still deliver")
				require.Equal(t, outcome{code.OK, false}, ackAs(t, k, both, ds[3]))
				for _, o := range []AckOptions{across, live, both} {
					require.Equal(t, outcome{code.OK, true}, ackAs(t, k, o, ds[0]))
				}

				again := get(t, k, ReceiveRequest{Max: 4})
				require.Equal(t, []int{2, 3}, bodies(again))
				require.Equal(t, outcome{code.StaleOwner, false}, ackAs(t, k, across, ds[1]), "another holder's lease")
				require.Equal(t, outcome{code.OK, false}, nackNow(t, k, again[1]))
				require.Equal(t, outcome{code.StaleOwner, false}, ackAs(t, k, across, ds[2]), "somebody has had it")
			})
		})
	}
}

func TestAckAcrossHomesComesBeforeAWaitingReceive(t *testing.T) {
	bubble(t, 2, inKeys, func(t *testing.T, r *fakeRaft, k *Keeper) {
		id := r.create("g", r.replicas[0], queue.GroupConfig{})
		r.send(2, func(m *queue.Message) { m.Key = []byte("a") })
		first := get(t, k, ReceiveRequest{})[0]
		k = failOver(r, id)
		got := make(chan []Delivery)
		go func() { got <- get(t, k, ReceiveRequest{Wait: MaxWait}) }()
		pass(DefaultHomeLease / 2)
		require.Equal(t, outcome{code.OK, false}, ackAs(t, k, across, first))
		require.Equal(t, []int{2}, bodies(<-got))
	})
}

func TestAckAcrossHomesEndsAtAResetOrRedrive(t *testing.T) {
	for name, between := range map[string]func(*testing.T, *fakeRaft, *Keeper, Delivery){
		"reset": func(_ *testing.T, r *fakeRaft, _ *Keeper, _ Delivery) {
			r.must(&queue.Group{Stamp: r.stamp(), Op: queue.GroupReset, ID: 1})
		},
		"redrive": func(t *testing.T, _ *fakeRaft, k *Keeper, d Delivery) {
			_, err := k.Reject(within(time.Second), "g", []RejectItem{{Receipt: d.Receipt}})
			require.NoError(t, err)
			require.Equal(t, outcome{code.UnknownDelivery, true}, ackAs(t, k, across, d), "a dead letter")
			_, err = k.Redrive(within(time.Second), "g", nil, 1)
			require.NoError(t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 2, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
				id := r.create("g", r.replicas[0], queue.GroupConfig{})
				r.send(1)
				d := get(t, k, ReceiveRequest{})[0]
				between(t, r, k, d)
				require.NotEqual(t, code.OK, ackAs(t, k, across, d).code)
				k = failOver(r, id)
				require.Equal(t, outcome{code.StaleOwner, false}, ackAs(t, k, across, d))
				require.Equal(t, []int{1}, bodies(get(t, k, ReceiveRequest{Wait: MaxWait})))
			})
		})
	}
}

func TestAckAcrossHomesFollowsAHomeThatMovesMeanwhile(t *testing.T) {
	bubble(t, 2, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		id := r.create("g", r.replicas[0], queue.GroupConfig{})
		r.send(1)
		d := get(t, k, ReceiveRequest{})[0]
		r.replicas[0].setFate(func(queue.Command) fate { return fateHang })
		time.AfterFunc(100*time.Millisecond, func() { r.giveHome(id, r.replicas[1]) })
		_, err := k.AckWith(within(time.Minute), "g", receipts(d), across)
		require.Equal(t, code.NotOwner, refusal(t, err))
		synctest.Wait() // until the new home has applied the move, too
		require.Equal(t, outcome{code.OK, false}, ackAs(t, r.replicas[1].open(), across, d))
	})
}

func TestAckOfALiveLeaseOnly(t *testing.T) {
	bubble(t, 2, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		id := r.create("g", r.replicas[0], queue.GroupConfig{LeaseMs: 3000})
		r.send(4)
		ds := get(t, k, ReceiveRequest{Max: 4})
		require.Equal(t, outcome{code.OK, false}, ackAs(t, k, live, ds[0]))
		nackNow(t, k, ds[1])
		extendBy(t, k, ds[3], time.Minute)
		pass(4 * time.Second)
		require.Equal(t, outcome{code.OK, true}, ackAs(t, k, live, ds[0]))
		require.Equal(t, []code.Code{code.UnknownDelivery}, ack(t, k, ds[1].Receipt))
		for _, d := range ds[1:3] {
			require.Equal(t, outcome{code.UnknownDelivery, false}, ackAs(t, k, live, d))
			require.Equal(t, outcome{code.UnknownDelivery, false}, ackAs(t, k, both, d))
			require.Equal(t, outcome{code.OK, false}, ackAs(t, k, across, d))
		}
		k = failOver(r, id)
		pass(2 * time.Minute)
		require.Equal(t, outcome{code.UnknownDelivery, false}, ackAs(t, k, both, ds[3]), "its record is overdue")
	})
}

func TestRefusalOfANackOrExtendTellsThatTheMessageIsGone(t *testing.T) {
	bubble(t, 2, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		id := r.create("g", r.replicas[0], queue.GroupConfig{})
		r.send(2)
		ds := get(t, k, ReceiveRequest{Max: 2})
		ack(t, k, ds[0].Receipt)
		nackNow(t, k, ds[1])
		for _, c := range []code.Code{code.UnknownDelivery, code.StaleOwner} {
			for i, gone := range []bool{true, false} {
				require.Equal(t, outcome{c, gone}, nackNow(t, k, ds[i]))
				require.Equal(t, outcome{c, gone}, extendBy(t, k, ds[i], time.Second))
			}
			if c == code.UnknownDelivery {
				k = failOver(r, id)
			}
		}
	})
}

// A deleted group leaves nothing that tells whether a proposed ack was applied before the deletion.
func TestAProposedAckOfADeletedGroupMayHaveTakenEffect(t *testing.T) {
	got := new(Ledger).ackAtEnd(&op{batch: new(batch)}, code.UnknownGroup, true)
	require.Equal(t, ItemResult{Code: code.UnknownGroup, Effect: code.EffectMaybe}, got)
}
