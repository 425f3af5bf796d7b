//go:build linux

package account

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/rig"
)

// Account keeps the books of one queue with one group: every message that was sent, what the fleet said about it, and
// every time that a consumer had it. Safe for concurrent use.
//
// The rules that Verify checks:
//
//	no loss          a message that was acknowledged was acked by a consumer, or is a dead letter
//	no invention     what is received was sent, byte by byte, and was not refused before ("nothing was stored")
//	no resurrection  a message whose ack was answered OK is never received after that (G5)
//	one address      a message keeps its address, also when its publish was repeated, and shares it with no other
//	attempts         a message's attempts never fall within a round, and rise with every nack that was answered OK
//	one lease        under one epoch a message is not handed out again while its lease lasts and nobody settled it (G4)
//	fenced           an ack finishes nothing once the message was handed out under a later epoch
type Account struct {
	mu       sync.Mutex
	entries  map[uint64]*entry
	Problems []string // the breaches of the rules so far

	acknowledged int // answered OK
	acked        int // acks answered OK
	lastAnswer   time.Time
	LongestGap   time.Duration // between two acknowledgements
	lastAck      time.Time
	LongestAck   time.Duration // between two acks

	lastDelivery    time.Time
	longestDelivery time.Duration // between two deliveries
}

// entry is one message.
type entry struct {
	body      []byte
	outcome   outcome
	address   uint64
	delivered []Delivery
	dead      bool
}

type outcome uint8

const (
	open         outcome = iota // sent, not answered
	acknowledged                // stored
	refused                     // answered: nothing was stored
	unknown                     // may be stored
)

// Delivery is one time that a consumer had a message.
type Delivery struct {
	attempt  uint32
	epoch    uint64    // of its lease; 0 if not known
	lease    uint64    // the number of its lease under that epoch; 0 if not known
	round    uint32    // its redrives
	until    time.Time // until when its lease counts as running
	asked    bool      // somebody has begun to settle it
	end      Ending
	needless bool // it came although the ack of the one before it had been answered OK

	firstHanded time.Time // when the home of its epoch first handed the message out; zero if not known
	askedAt     time.Time // when somebody began to settle it
	lateAck     time.Time // when its ack was answered OK, if that ack had the option late
}

// crossesLocked says whether a new home had handed d out before it confirmed the late ack of an earlier delivery of e.
// A consumer can look at d after that answer, because d waits in its prefetch buffer.
//
// The first delivery of an epoch carries the home's own time. A retry does not, but the home numbers its leases in
// order, so a retry was handed out no earlier than any delivery with a lower number.
func (a *Account) crossesLocked(d, acked Delivery, e *entry) bool {
	if d.epoch <= acked.epoch || d.firstHanded.IsZero() || !d.firstHanded.Before(acked.lateAck) {
		return false
	}
	if !slices.ContainsFunc(e.delivered, func(other Delivery) bool { return other.epoch == d.epoch }) {
		return true
	}
	if d.lease == 0 {
		return false
	}
	provesLater := func(other Delivery) bool {
		return other.epoch == d.epoch && other.lease < d.lease && !other.firstHanded.Before(acked.lateAck)
	}
	for _, other := range a.entries {
		if other.address>>addressBits == e.address>>addressBits && slices.ContainsFunc(other.delivered, provesLater) {
			return false
		}
	}
	// A retry also follows the nack of the attempt before it.
	return !slices.ContainsFunc(e.delivered, func(other Delivery) bool {
		return other.epoch == d.epoch && other.askedAt.After(acked.lateAck) && time.Now().Before(other.until)
	})
}

// overtakenBy says whether a consumer that looks at d now has had it since before the other delivery was made: it is of
// an older epoch, whose home was lost with the lease, or its lease has run out on the way. An ack of an older epoch
// must be refused unless it is late, which Settled checks.
func (d Delivery) overtakenBy(other Delivery) bool {
	return d.epoch != 0 && d.epoch < other.epoch ||
		d.epoch == other.epoch && d.lease < other.lease && time.Now().After(d.until)
}

// Ending says how the settling of a delivery has ended.
type Ending uint8

// The endings of a delivery.
const (
	NotSettled Ending = iota
	Acked             // answered OK
	Nacked            // answered OK
	Rejected          // answered OK
	AckRefused        // the answer says that nothing was changed
	AckUnknown        // the answer never came
)

// New returns an empty account.
func New() *Account { return &Account{entries: map[uint64]*entry{}} }

// maxProblems bounds what a failed test prints.
const maxProblems = 20

func (a *Account) problemLocked(format string, args ...any) {
	if len(a.Problems) <= maxProblems {
		a.Problems = append(a.Problems, fmt.Sprintf(format, args...))
	}
}

// BodyOf makes a message's body: its number and its text. Numbers make equal texts distinct.
func BodyOf(id uint64, text []byte) []byte {
	b := strconv.AppendUint(make([]byte, 0, len(text)+8), id, 10)
	return append(append(b, '\t'), text...)
}

// Sending notes a message before it is sent.
func (a *Account) Sending(id uint64, body []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.entries[id] = &entry{body: body}
}

// Answered notes how a publish ended.
func (a *Account) Answered(id uint64, p client.Published) {
	a.mu.Lock()
	defer a.mu.Unlock()
	e := a.entries[id]
	switch {
	case p.Err == nil:
		e.outcome = acknowledged
		a.acknowledged++
		if p.Address != 0 {
			a.sameAddressLocked(id, e, place(p.Partition, p.Address))
		}
		a.lastAnswer = lengthen(&a.LongestGap, a.lastAnswer)
	case p.Err.Effect == code.EffectNone:
		e.outcome = refused
		if len(e.delivered) > 0 {
			a.problemLocked("message %d was received although its publish was refused: %v", id, p.Err)
		}
	default:
		e.outcome = unknown
	}
}

// ResetGaps makes the longest gaps begin anew. A gap that is still open goes on.
func (a *Account) ResetGaps() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.LongestGap, a.LongestAck, a.longestDelivery = 0, 0, 0
}

// Gaps returns the longest times between two acknowledgements and between two deliveries.
func (a *Account) Gaps() (publish, deliver time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.LongestGap, a.longestDelivery
}

// Stood returns the longest times between two acknowledgements and between two acks, and resets both.
func (a *Account) Stood() (publish, ack time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	publish, ack = a.LongestGap, a.LongestAck
	a.LongestGap, a.LongestAck = 0, 0
	return publish, ack
}

// lengthen takes the time since last into the longest gap, and returns now.
func lengthen(gap *time.Duration, last time.Time) time.Time {
	now := time.Now()
	if !last.IsZero() {
		*gap = max(*gap, now.Sub(last))
	}
	return now
}

func (a *Account) sameAddressLocked(id uint64, e *entry, address uint64) {
	if e.address != 0 && e.address != address {
		a.problemLocked("message %d has address %d and address %d", id, e.address, address)
	}
	e.address = address
}

// Turn names one delivery of one message. The zero value stands for a message that nobody has sent.
type Turn struct {
	id  uint64
	nth int
}

// Received notes a delivery, before anything is done about it. The lease counts from leasedAt.
func (a *Account) Received(d *client.Delivery, leasedAt time.Time) Turn {
	return a.Got(d.Body, place(d.Partition, d.Address), Delivery{attempt: d.Attempt, epoch: rig.EpochOf(d.Receipt),
		lease: rig.LeaseOf(d.Receipt), round: d.Round, until: leasedAt.Add(d.Lease), firstHanded: d.FirstDelivered})
}

// addressBits is the width of an address in a place.
const addressBits = 48

// place makes an address unique among the partitions of a queue.
func place(partition uint32, address uint64) uint64 { return uint64(partition)<<addressBits | address }

// Got notes a delivery by its body and address. The address is 0 if it is not known.
func (a *Account) Got(body []byte, address uint64, now Delivery) Turn {
	a.mu.Lock()
	defer a.mu.Unlock()
	number, _, _ := bytes.Cut(body, []byte{'\t'})
	id, _ := strconv.ParseUint(string(number), 10, 64)
	e := a.entries[id]
	switch {
	case e == nil:
		a.problemLocked("address %d was received but never sent: %.60q", address, body)
		return Turn{}
	case !bytes.Equal(e.body, body):
		a.problemLocked("message %d was sent as %.60q and received as %.60q", id, e.body, body)
	case e.outcome == refused:
		a.problemLocked("message %d was received although its publish was refused", id)
	}
	if address != 0 {
		a.sameAddressLocked(id, e, address)
	}
	if n := len(e.delivered); n > 0 {
		before := e.delivered[n-1]
		now.needless = before.end == Acked && !now.overtakenBy(before) && !a.crossesLocked(now, before, e)
	}
	least := uint32(1)
	for _, before := range e.delivered {
		if now.overtakenBy(before) || a.crossesLocked(now, before, e) ||
			before.round < now.round && before.end != Acked {
			continue
		}
		if before.epoch != 0 && before.epoch == now.epoch && !before.asked && time.Now().Before(before.until) {
			a.problemLocked("message %d was handed out twice under epoch %d within one lease", id, now.epoch)
		}
		switch before.end {
		case Acked:
			a.problemLocked("message %d was received again after its ack was answered OK "+
				"(epoch %d, attempt %d; before epoch %d, attempt %d)",
				id, now.epoch, now.attempt, before.epoch, before.attempt)
		case Rejected:
			a.problemLocked("message %d was received again after it was rejected", id)
		case Nacked:
			least = max(least, before.attempt+1)
		default:
			least = max(least, before.attempt)
		}
	}
	if now.attempt != 0 && now.attempt < least {
		a.problemLocked("message %d was received as attempt %d after at least %d", id, now.attempt, least-1)
	}
	e.delivered = append(e.delivered, now)
	a.lastDelivery = lengthen(&a.longestDelivery, a.lastDelivery)
	return Turn{id, len(e.delivered) - 1}
}

// Settling notes that a delivery is about to be settled: from now on it may be handed out again.
func (a *Account) Settling(n Turn) {
	if n.id == 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	d := &a.entries[n.id].delivered[n.nth]
	d.asked, d.askedAt = true, time.Now()
}

// Settled notes how the settling of a delivery has ended. The consumer has asked for the ending want.
func (a *Account) Settled(n Turn, want Ending, err *code.Error) { a.settled(n, want, err, false) }

// SettledByConsume is Settled for client.Consume. Its acks are late, so they also count after another delivery.
func (a *Account) SettledByConsume(n Turn, want Ending, err *code.Error) {
	a.settled(n, want, err, true)
}

func (a *Account) settled(n Turn, want Ending, err *code.Error, late bool) {
	if n.id == 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	end := want
	switch {
	case err == nil: // as wanted
	case err.Effect == code.EffectMaybe:
		end = AckUnknown
	default:
		end = AckRefused
	}
	ds := a.entries[n.id].delivered
	if end == Acked {
		a.acked++
		if late {
			ds[n.nth].lateAck = time.Now()
		}
		for _, d := range ds {
			if !late && d.epoch > ds[n.nth].epoch && ds[n.nth].epoch != 0 {
				a.problemLocked("message %d: the ack of epoch %d was answered OK after a delivery under epoch %d", n.id,
					ds[n.nth].epoch, d.epoch)
			}
		}
		a.lastAck = lengthen(&a.LongestAck, a.lastAck)
	}
	ds[n.nth].end = end
}

// settledLater says whether somebody has begun to settle a delivery of n's message under a later epoch.
func (a *Account) settledLater(n Turn) bool {
	if n.id == 0 {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	ds := a.entries[n.id].delivered
	return slices.ContainsFunc(ds, func(d Delivery) bool { return d.asked && d.epoch > ds[n.nth].epoch })
}

// deadLetter notes that a message lies among the dead letters.
func (a *Account) deadLetter(body []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	number, _, _ := bytes.Cut(body, []byte{'\t'})
	id, _ := strconv.ParseUint(string(number), 10, 64)
	if e := a.entries[id]; e == nil || !bytes.Equal(e.body, body) {
		a.problemLocked("a dead letter was never sent: %.60q", body)
	} else {
		e.dead = true
	}
}

// Totals are what an account adds up to.
type Totals struct {
	Sent, Acknowledged, Refused, Unknown int
	Distinct, Deliveries, Duplicates     int
	// explained counts the duplicates that follow a delivery whose ack had not been answered OK by then.
	explained                     int
	acked, Dead, ackUnknown, Lost int
}

// String returns the totals in one line.
func (s Totals) String() string {
	return fmt.Sprintf("sent %d, acknowledged %d, refused %d, unknown %d, delivered %d (distinct %d), "+
		"duplicates %d (explained %d), acked %d, acks of unknown outcome %d, dead %d, lost %d",
		s.Sent, s.Acknowledged, s.Refused, s.Unknown, s.Deliveries, s.Distinct,
		s.Duplicates, s.explained, s.acked, s.ackUnknown, s.Dead, s.Lost)
}

// Totals adds up the account. A message counts as finished if a consumer has acked it, if it is dead, or if its ack has
// an unknown outcome and it has not come again. The group's own counters tell the rest.
func (a *Account) Totals() Totals {
	a.mu.Lock()
	defer a.mu.Unlock()
	var s Totals
	addresses := make(map[uint64]uint64, len(a.entries))
	for id, e := range a.entries {
		s.Sent++
		switch e.outcome {
		case acknowledged:
			s.Acknowledged++
		case refused:
			s.Refused++
		default:
			s.Unknown++
		}
		if e.address != 0 {
			if other, ok := addresses[e.address]; ok {
				a.problemLocked("messages %d and %d share address %d", id, other, e.address)
			}
			addresses[e.address] = id
		}
		a.countLocked(&s, id, e)
	}
	return s
}

func (a *Account) countLocked(s *Totals, id uint64, e *entry) {
	finished := e.dead
	for i, d := range e.delivered {
		switch d.end {
		case Acked:
			s.acked++
			finished = true
		case AckUnknown:
			s.ackUnknown++
			finished = true
		case Rejected:
			finished = true
		}
		if i > 0 {
			s.Duplicates++
			if !d.needless {
				s.explained++
			}
		}
	}
	s.Deliveries += len(e.delivered)
	if len(e.delivered) > 0 {
		s.Distinct++
	}
	if e.dead {
		s.Dead++
	}
	if e.outcome == acknowledged && !finished {
		s.Lost++
		a.problemLocked("message %d at address %d was acknowledged and is lost: %+v", id, e.address, e.delivered)
	}
}

// Verify notes the line of account and fails the test on everything that the rules forbid.
func (a *Account) Verify(t *testing.T) Totals {
	t.Helper()
	return a.VerifyPart(t, "")
}

// VerifyPart is like Verify, for one of several accounts of a test.
func (a *Account) VerifyPart(t *testing.T, part string) Totals {
	t.Helper()
	s := a.Totals()
	Note(t, part, s)
	t.Log(s)
	a.mu.Lock()
	defer a.mu.Unlock()
	for i, p := range a.Problems {
		if i == maxProblems {
			t.Error("and more")
			break
		}
		t.Error(p)
	}
	if s.Duplicates != s.explained {
		t.Errorf("%d duplicates are not explained", s.Duplicates-s.explained)
	}
	return s
}

// Counts returns how many publishes and how many acks have been answered OK so far.
func (a *Account) Counts() (acknowledged, acked int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.acknowledged, a.acked
}
