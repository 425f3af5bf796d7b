package home

import (
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Limits, holds and priorities in a ledgerWorld.

// paceRecord is what the present ledger has handed out under the present limits, and what it was told to hold.
type paceRecord struct {
	handed []handedAt
	held   map[string]time.Duration // by key; "": the group
}

type handedAt struct {
	lease queue.LeaseName
	key   string
	at    time.Duration
}

func (w *ledgerWorld) drawLimits() {
	rate := func(what string) queue.Rate {
		if rapid.IntRange(0, 2).Draw(w.t, what) > 0 {
			return queue.Rate{}
		}
		return queue.Rate{Count: rapid.Uint32Range(1, 3).Draw(w.t, "count"), PeriodMs: 500,
			Burst: rapid.Uint32Range(1, 3).Draw(w.t, "burst")}
	}
	w.cfg.Limits, w.paced.handed = queue.Limits{}, nil
	if rapid.Bool().Draw(w.t, "limits") {
		w.cfg.Limits = queue.Limits{Rate: rate("rate"), RatePerKey: rate("rate per key"),
			MaxInFlightPerKey: rapid.Uint32Range(0, 2).Draw(w.t, "per key")}
	}
}

// releaseLater releases any lease with a delay, and may hold its key or the group.
func (w *ledgerWorld) releaseLater() {
	o := ReleaseOptions{Delay: time.Duration(rapid.IntRange(1, 4000).Draw(w.t, "ms")) * time.Millisecond,
		Hold: Hold(rapid.IntRange(0, 2).Draw(w.t, "hold"))}
	if o.Hold == HoldKey && !w.tellsKeys() {
		o.Hold = HoldNothing
	}
	w.settleOne("release", func(r Receipt, by ref) code.Code {
		_, refusal := w.led.heldBy(r, w.now)
		m, _, _ := w.state.Message(r.Address)
		if o.Hold == HoldGroup {
			m.Key = nil
		}
		if key := string(m.Key); refusal == 0 && (o.Hold == HoldGroup || o.Hold == HoldKey && key != "") {
			w.paced.held[key] = max(w.paced.held[key], w.now+o.Delay)
		}
		return w.led.release(r, o, by, moment{w.now, w.stamp()})
	})
}

func (w *ledgerWorld) tellsKeys() bool { return w.led.keyed || w.cfg.ByKey() }

// checkLimits checks the answer of a receive against the limits, the holds and the priorities.
func (w *ledgerWorld) checkLimits(ds []Delivery) {
	for _, d := range ds {
		key := string(d.Message.Key)
		require.LessOrEqual(w.t, w.paced.held[""], w.now, "the group is held")
		w.paced.handed = append(w.paced.handed, handedAt{d.lease, key, w.now})
		w.checkRate(w.cfg.Limits.Rate, w.paced.handed)
		if key == "" || !w.tellsKeys() {
			continue
		}
		require.LessOrEqual(w.t, w.paced.held[key], w.now, "key %q is held", key)
		other := func(h handedAt) bool { return h.key != key }
		w.checkRate(w.cfg.Limits.RatePerKey, slices.DeleteFunc(slices.Clone(w.paced.handed), other))
		if limit := int(w.cfg.Limits.MaxInFlightPerKey); limit > 0 {
			require.LessOrEqual(w.t, w.leasesOf(key), limit, "key %q", key)
		}
	}
}

func (w *ledgerWorld) checkRate(r queue.Rate, handed []handedAt) {
	for i := 0; r.Count > 0 && i < len(handed); i++ {
		earned := int((w.now - handed[i].at) * time.Duration(r.Count) / ms(r.PeriodMs))
		require.LessOrEqual(w.t, len(handed)-i, int(r.Burst)+earned, "above %+v", r)
	}
}

func (w *ledgerWorld) leasesOf(key string) (n int) {
	for a, e := range w.led.tracked {
		if m, _, _ := w.state.Message(a); e.live && string(m.Key) == key {
			n++
		}
	}
	return n
}

// checkNothingWithheld checks a receive in a queue without key order: a message that could have gone as well has no
// higher priority than any that went, and is there only if the answer is full.
func (w *ledgerWorld) checkNothingWithheld(ds []Delivery, full bool) {
	if w.led.keyed || len(ds) == 0 && full || w.bounds != usualBounds { // TestWaitingMessagesInLittleMemory has those.
		return
	}
	all, _, _ := w.state.Deliverables(worldGroup, 0, 1000, true)
	for _, d := range all {
		m, _, _ := w.state.Message(d.Address)
		e := w.led.tracked[d.Address]
		if max(d.VisibleAt, d.Retry.NotBefore) > w.stamp() || e != nil && (e.live || !e.resolved()) ||
			w.led.keyRoom(flowKeyOf(m.Key), nil, w.now) == 0 {
			continue
		}
		require.True(w.t, full, "%s is withheld", d.Address)
		for _, went := range ds {
			require.LessOrEqual(w.t, d.Priority, went.Message.Priority, "%s was passed", d.Address)
		}
	}
}
