package queue

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tierq/tierq/queue/code"
)

// Bounds of one message's history. Part of the format.
const (
	// MaxDetailBytes bounds Attempt.Detail.
	MaxDetailBytes = 8 << 10
	// MaxHistoryAttempts bounds the entries of a history, and MaxHistoryBytes its encoding. Five attempts with
	// different details of the greatest size fit.
	MaxHistoryAttempts = 20
	MaxHistoryBytes    = 48 << 10
)

const (
	historyFormat = 1
	minAttempt    = 9 // the bytes of an empty attempt
)

// Outcome is how a delivery has ended without a success. Part of the format; do not renumber.
type Outcome uint8

const (
	OutcomeFailed    Outcome = 1 // a nack
	OutcomeRejected  Outcome = 2 // a reject
	OutcomeExpired   Outcome = 3 // the lease has run out or was claimed, which has used an attempt
	OutcomeLost      Outcome = 4 // the lease has run out together with others, which has used none
	OutcomeUnhandled Outcome = 5 // no handler could start the message, which has used none
)

// Attempt is one delivery that did not succeed.
type Attempt struct {
	Number     uint32 // as the consumer was told
	Outcome    Outcome
	Started    Stamp
	DurationMs uint64
	Consumer   string
	Reason     string
	// Detail is the worker's text about the error, such as a stack.
	Detail string
	// Queue is empty in the queue in which the attempt was made, because a shard does not know its queue's name. Apply
	// fills in Group.
	Queue, Group string
}

// CutDetail keeps the beginning and the end of a detail that is too long, because a stack has the failing line at one
// of them, depending on the language. The result shares no memory with a longer text.
func CutDetail(s string) string {
	if len(s) <= MaxDetailBytes {
		return s
	}
	const gap = "\n[...]\n"
	half := (MaxDetailBytes - len(gap)) / 2
	return strings.ToValidUTF8(s[:half], "") + gap + strings.ToValidUTF8(s[len(s)-half:], "")
}

// History is the attempts of a message, oldest first.
type History struct {
	Attempts []Attempt
	// Omitted counts the attempts that were dropped to keep the bounds.
	Omitted uint32
}

// Add appends another history.
func (h *History) Add(later History) {
	h.Attempts, h.Omitted = append(h.Attempts, later.Attempts...), h.Omitted+later.Omitted
}

// Encode returns the stored form, or nil for an empty history. Equal details are stored once. If the history exceeds
// a bound, it loses its oldest attempts but the first, which tells how the trouble began.
func (h History) Encode() []byte {
	if len(h.Attempts) == 0 {
		return nil
	}
	for excess := max(len(h.Attempts)-MaxHistoryAttempts, 0); ; excess++ {
		kept := append([]Attempt{h.Attempts[0]}, h.Attempts[1+excess:]...)
		b := appendUint(appendUint([]byte{historyFormat}, h.Omitted+uint32(excess)), uint64(len(kept)))
		for i := range kept {
			b = kept[i].append(b, kept[:i])
		}
		if len(b) <= MaxHistoryBytes || len(kept) == 1 {
			return b
		}
	}
}

// append writes a detail that one of the earlier attempts has as the number of that attempt, counted from 1.
func (a *Attempt) append(dst []byte, earlier []Attempt) []byte {
	dst = append(appendUint(dst, a.Number), byte(a.Outcome))
	dst = appendUint(appendUint(dst, a.Started), a.DurationMs)
	dst = appendBytes(appendBytes(dst, a.Consumer), a.Reason)
	dst = appendBytes(appendBytes(dst, a.Queue), a.Group)
	if same := firstWithDetail(earlier, a.Detail); same != 0 {
		return appendUint(dst, same)
	}
	return appendBytes(append(dst, 0), a.Detail)
}

func firstWithDetail(attempts []Attempt, detail string) uint64 {
	return uint64(slices.IndexFunc(attempts, func(a Attempt) bool { return a.Detail == detail }) + 1)
}

func (d *decoder) attempt(earlier []Attempt) Attempt {
	a := Attempt{
		Number:  d.uint32("attempt number"),
		Outcome: Outcome(d.enumFrom("outcome", uint8(OutcomeFailed), uint8(OutcomeUnhandled))),
		Started: d.stamp("started"), DurationMs: d.uint64("duration"),
		Consumer: d.string("consumer", MaxNameBytes), Reason: d.string("reason", MaxReasonBytes),
		Queue: d.string("queue", MaxNameBytes), Group: d.string("group", MaxNameBytes),
	}
	same := d.uint("same detail", uint64(len(earlier)))
	if same == 0 {
		a.Detail = d.string("detail", MaxDetailBytes)
	} else {
		a.Detail = earlier[same-1].Detail
	}
	if same != firstWithDetail(earlier, a.Detail) {
		d.failf("detail: a repeated one refers to its first attempt")
	}
	return a
}

// DecodeHistory reads what History.Encode has written. An error wraps ErrFormat.
func DecodeHistory(b []byte) (h History, _ error) {
	if len(b) == 0 {
		return h, nil
	}
	d := decoder{b: b}
	d.enumFrom("history format", historyFormat, historyFormat)
	h.Omitted = d.uint32("omitted")
	n := d.count("attempts", MaxHistoryAttempts, minAttempt)
	if n == 0 || len(b) > MaxHistoryBytes {
		d.failf("a history has at least one attempt, and at most %d bytes", MaxHistoryBytes)
	}
	for range n {
		h.Attempts = append(h.Attempts, d.attempt(h.Attempts))
	}
	if err := d.finish(); err != nil {
		return History{}, err
	}
	return h, nil
}

// Bring gives a copy the idempotency key and the stored history of its original in a queue. The attempts that were made
// there get that queue's name. A history must never hold up its message, so it is dropped if it does not decode, or if
// the message alone nearly fills a log entry.
func (m *Message) Bring(from, idempotencyKey string, history []byte) {
	h, _ := DecodeHistory(history)
	for i := range h.Attempts {
		h.Attempts[i].Queue = cmp.Or(h.Attempts[i].Queue, from)
	}
	if m.Origin, m.History = idempotencyKey, nil; m.Bytes() <= MaxBodyBytesHard-MaxHistoryBytes {
		m.History = h.Encode()
	}
}

func (a *Attempt) validate() *code.Error {
	switch {
	case a == nil:
		return nil
	case a.Outcome < OutcomeFailed || a.Outcome > OutcomeUnhandled:
		return invalid("Attempt.Outcome %d is unknown", a.Outcome)
	case len(a.Detail) > MaxDetailBytes || len(a.Reason) > MaxReasonBytes:
		return invalid("Attempt: Detail has at most %d bytes, and Reason %d", MaxDetailBytes, MaxReasonBytes)
	case max(len(a.Consumer), len(a.Queue), len(a.Group)) > MaxNameBytes:
		return invalid("Attempt: Consumer, Queue and Group have at most %d bytes each", MaxNameBytes)
	}
	return stampBound("Attempt.Started", a.Started)
}
