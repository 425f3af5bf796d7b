package movetask

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/node/outbox"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const (
	// maxPage is the most letters of one read, and of one step.
	maxPage = 1000
	// filteredAddresses is how many named addresses fit a filter.
	filteredAddresses = 100
)

// place is an address in a partition. Address 0 is the start as an argument, and the end as a result.
type place struct {
	partition uint32
	address   uint64
}

// letter is a message of a dead-letter queue.
type letter struct{ *tierqv1.BrowsedMessage }

func (l letter) header(name string) string {
	for _, h := range l.GetHeaders() {
		if h.GetName() == name {
			return string(h.GetValue())
		}
	}
	return ""
}

// number reads a header of some bits; 0 if it is no such number.
func (l letter) number(name string, bits int) uint64 {
	if n, err := strconv.ParseUint(l.header(name), 10, bits); err == nil {
		return n
	}
	return 0
}

// place is where the letter lies in the dead-letter queue.
func (l letter) place() place { return place{l.GetPartition(), l.GetAddress()} }

// died is where the letter lay in its source.
func (l letter) died() place {
	return place{uint32(l.number(outbox.HeaderPartition, 32)), l.number(outbox.HeaderAddress, 48)}
}

// size is about the bytes of a letter that was read without its body.
func (l letter) size() uint32 { return uint32(proto.Size(l.BrowsedMessage)) + uint32(l.GetBodyBytes()) }

// asDead describes the letter as its group had it.
func (l letter) asDead() *tierqv1.DeadLetter {
	return &tierqv1.DeadLetter{
		Partition: uint32(l.number(outbox.HeaderPartition, 32)), Address: l.number(outbox.HeaderAddress, 48),
		Attempts:           uint32(l.number(outbox.HeaderAttempts, 32)),
		Reason:             strings.ToValidUTF8(l.header(outbox.HeaderReason), "\uFFFD"),
		FirstFailureUnixMs: l.number(outbox.HeaderFirstFailure, 48), DeadUnixMs: l.number(outbox.HeaderLastFailure, 48),
		Body: l.GetBody(), Key: l.GetKey(), Headers: l.GetHeaders(), Priority: l.GetPriority(), ExportState: "moved",
	}
}

// returned makes the message for the letter's source, and chooses its partition. Neither depends on the task, on a
// growth or on a restore, so the dedup id finds an earlier copy. In the successor of its source, a letter joins the
// other messages of its key.
func (l letter) returned(from string, to catalog.Queue) (_ queue.Message, partition uint32) {
	m := outbox.Original(messageOf(l))
	bringPast(&m, from, l.BrowsedMessage)
	m.DedupID = fmt.Appendf(nil, "%s/%d/%d/%d", from, l.GetPartition(), l.GetAddress(), l.GetPublishedUnixMs())
	n := uint32(len(to.Shards))
	if len(m.Key) > 0 && (to.Options.Ordering == queue.OrderKey || l.header(outbox.HeaderQueue) != to.Name) {
		return m, tierqv1.PartitionOfKey(m.Key, n)
	}
	return m, uint32(l.number(outbox.HeaderPartition, 32)) % n
}

// movedLetters finds the letters of one group in a dead-letter queue. It takes no lease.
type movedLetters struct {
	api.Services
	source string
	// returning says that the letters are read for a redrive, which takes their histories along.
	returning bool
	// Redrive has the selection, and the time from which the least age counts.
	catalog.Redrive
}

// ofFormer says whether the letters are those of another queue or group than the one that gets them.
func (m movedLetters) ofFormer() bool { return m.Former != catalog.FormerOwner{} }

func (m movedLetters) filter() *tierqv1.Filter {
	is := func(header string, values ...string) *tierqv1.FilterTerm {
		return &tierqv1.FilterTerm{Header: header, Values: values}
	}
	terms := []*tierqv1.FilterTerm{
		is(outbox.HeaderQueue, cmp.Or(m.Former.Queue, m.source)),
		is(outbox.HeaderGroup, cmp.Or(m.Former.Group, m.Group)),
	}
	if m.OnePartition != 0 {
		terms = append(terms, is(outbox.HeaderPartition, fmt.Sprint(m.OnePartition-1)))
	}
	if m.ReasonPrefix != "" {
		terms = append(terms, &tierqv1.FilterTerm{Header: outbox.HeaderReason, Prefixes: []string{m.ReasonPrefix}})
	}
	if n := len(m.Addresses); n > 0 && n <= filteredAddresses {
		named := is(outbox.HeaderAddress)
		for _, a := range m.Addresses {
			named.Values = append(named.Values, fmt.Sprint(a))
		}
		terms = append(terms, named)
	}
	return &tierqv1.Filter{Clauses: []*tierqv1.FilterClause{{Terms: terms}}}
}

// takes judges what the filter cannot.
func (m movedLetters) takes(l letter) bool {
	return m.takesDeath(l.died().address, l.number(outbox.HeaderLastFailure, 48))
}

func (m movedLetters) takesDeath(address, unixMs uint64) bool {
	_, named := slices.BinarySearch(m.Addresses, address)
	return (named || len(m.Addresses) == 0) && (m.OlderMs == 0 || unixMs+m.OlderMs <= m.StartedMs)
}

// page reads on in one partition for at most about a second. It returns up to most letters, and the next address or 0.
// With bodies, the letters fit one command.
func (m movedLetters) page(ctx context.Context, from place, most int, bodies bool) (_ []letter, next uint64, _ error) {
	request := &tierqv1.BrowseRequest{
		Queue: m.DeadLetterQueue, Partition: &from.partition, FromAddress: from.address, Limit: uint32(most),
		Filter: m.filter(), WithHistory: m.returning,
	}
	if m.OlderMs > 0 || len(m.Addresses) > filteredAddresses {
		request.Limit = maxPage
	}
	if !bodies {
		request.MaxBodyBytes = new(uint32)
	}
	out, err := route.Call(ctx, m.Admin.Browse, request)
	if err != nil {
		return nil, 0, err
	}
	if out.GetCount() == nil {
		return nil, 0, code.New(code.LimitReached, "a host of queue %s is too old to find moved dead letters: finish "+
			"the upgrade of the fleet", m.DeadLetterQueue)
	}
	var letters []letter
	size := 0
	for _, one := range out.GetMessages() {
		if !m.takes(letter{one}) {
			continue
		}
		size += proto.Size(one)
		if len(letters) == most || bodies && len(letters) > 0 && size > queue.MaxCommandMessageBytes {
			return letters, one.GetAddress(), nil
		}
		letters = append(letters, letter{one})
	}
	return letters, out.GetNextAddress(), nil
}

// remove takes letters out of the dead-letter queue, and counts those that were still there. movedTo has the new ids
// of the letters that have returned.
func remove(ctx context.Context, c Carrier, from catalog.Queue, letters []letter,
	movedTo map[place]string) (uint64, error) {
	moves := make([][]queue.Move, len(from.Shards))
	addresses, errs := make([][]queue.Address, len(from.Shards)), make([]error, len(from.Shards))
	for _, l := range letters {
		addresses[l.GetPartition()] = append(addresses[l.GetPartition()], queue.Address(l.GetAddress()))
		if to := movedTo[l.place()]; to != "" {
			move := queue.Move{Address: queue.Address(l.GetAddress()), To: to}
			moves[l.GetPartition()] = append(moves[l.GetPartition()], move)
		}
	}
	var removed atomic.Uint64
	var removals sync.WaitGroup
	for p, list := range addresses {
		if slices.Sort(list); len(list) == 0 {
			continue
		}
		removals.Go(func() {
			res, err := c(ctx, from.Shards[p], &queue.Retention{Stamp: 1, Remove: list, Moves: moves[p]})
			errs[p] = err
			for _, state := range res.Acks {
				if state == queue.AckDone {
					removed.Add(1)
				}
			}
		})
	}
	removals.Wait()
	return removed.Load(), cmp.Or(errs...)
}
