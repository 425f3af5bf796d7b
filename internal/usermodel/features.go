package usermodel

import (
	"math/rand/v2"
	"slices"
	"time"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// feature is something that a story has really used: a step that had an effect, or an option under a stored message.
type feature string

const (
	logMode          feature = "log mode"
	keyOrder         feature = "key order"
	rejecting        feature = "a limit that rejects"
	dropping         feature = "drop-oldest"
	quotas           feature = "a quota"
	lives            feature = "time to live"
	delays           feature = "delays"
	priorities       feature = "priorities"
	dedupIDs         feature = "dedup ids"
	filters          feature = "filters"
	recovery         feature = "recovery"
	deadLetterQueues feature = "dead-letter queues"
	redrives         feature = "redrives"
	applies          feature = "apply"
	backups          feature = "backups"
	schedules        feature = "schedules"
	rateLimits       feature = "rate limits"
	acts             feature = "acts"
	resets           feature = "resets"
	pauses           feature = "pauses"
	purges           feature = "purges"
)

var features = []feature{logMode, keyOrder, rejecting, dropping, quotas, lives, delays, priorities, dedupIDs, filters,
	recovery, deadLetterQueues, redrives, applies, backups, schedules, rateLimits, acts, resets, pauses, purges}

// pair is two features, in the order of features.
type pair [2]feature

// exclusive are the pairs that no queue can have.
var exclusive = []pair{{keyOrder, priorities}, {rejecting, dropping}}

func (s *story) use(f feature) { s.useIf(f, true) }

func (s *story) useIf(f feature, used bool) { s.used[f] = s.used[f] || used }

// useFor notes the features of a new message.
func (s *story) useFor(m *message) {
	o := s.options
	s.useIf(logMode, o.Mode == pb.QueueMode_QUEUE_MODE_LOG)
	s.useIf(keyOrder, o.Ordering == pb.Ordering_ORDERING_KEY && m.key != "")
	s.useIf(rejecting, o.MaxMessages > 0 && o.Overflow == pb.Overflow_OVERFLOW_REJECT)
	s.useIf(dropping, o.MaxMessages > 0 && o.Overflow == pb.Overflow_OVERFLOW_DROP_OLDEST)
	s.useIf(quotas, s.quota > 0)
	s.useIf(lives, m.life > 0)
	s.useIf(delays, m.delayed)
	s.useIf(priorities, m.priority > 0)
	s.useIf(filters, m.filtered)
	s.useIf(schedules, m.scheduled)
}

func pairsOf(has func(feature) bool) (pairs []pair) {
	for i, a := range features {
		for _, b := range features[i+1:] {
			if has(a) && has(b) && !slices.Contains(exclusive, pair{a, b}) {
				pairs = append(pairs, pair{a, b})
			}
		}
	}
	return pairs
}

// Unmet names the pairs of features that no story has used together.
func (c Counts) Unmet() (names []string) {
	for _, p := range pairsOf(func(feature) bool { return true }) {
		if !c.met[p] {
			names = append(names, string(p[0]+" with "+p[1]))
		}
	}
	return names
}

// broadStories have every step, and together every pair of a queue's options.
var broadStories = []struct{ log, keyOrder, drops, quota bool }{
	{keyOrder: true, quota: true}, {drops: true, quota: true}, {keyOrder: true, drops: true}, {},
	{log: true, keyOrder: true, drops: true, quota: true}, {log: true},
}

func broadOptions(r *rand.Rand, log, keyOrder, drops bool) *pb.QueueOptions {
	o := &pb.QueueOptions{DedupMs: ms(time.Hour), MaxMessages: 15 + r.Uint64N(15)}
	if log {
		o.Mode, o.RetainMs = pb.QueueMode_QUEUE_MODE_LOG, ms(100*time.Minute)
	}
	if keyOrder {
		o.Ordering = pb.Ordering_ORDERING_KEY
	}
	if drops {
		o.Overflow = pb.Overflow_OVERFLOW_DROP_OLDEST
	}
	return o
}

// unusedSteps returns the steps of the features that a broad story has not used yet.
func (s *story) unusedSteps() (steps []func(*story) error) {
	for _, r := range repertoire {
		if s.broad && r.feature != "" && !s.used[r.feature] && s.oneIn(2) {
			steps = append(steps, r.step)
		}
	}
	return steps
}
