package outbox

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/tierq/tierq/queue"
)

// Headers of a copy, beside those of the message. Those of an earlier dead letter go into HeaderReplaced, and the hops
// count on.
const (
	headerPrefix = "tierq-dead-"

	HeaderQueue        = headerPrefix + "queue"
	HeaderPartition    = headerPrefix + "partition"
	HeaderGroup        = headerPrefix + "group"
	HeaderAddress      = headerPrefix + "address"
	HeaderAttempts     = headerPrefix + "attempts"
	HeaderReason       = headerPrefix + "reason"
	HeaderFirstFailure = headerPrefix + "first-failure-unix-ms"
	HeaderLastFailure  = headerPrefix + "last-failure-unix-ms"
	HeaderHops         = headerPrefix + "hops"
	// HeaderEarlierAttempts sums the attempts in the queues before the last one. A later copy gets it if there is room.
	HeaderEarlierAttempts = headerPrefix + "earlier-attempts"
)

// Headers that the first copy of a message gets if there is room, and that later copies keep. The id is SHARD-ADDRESS.
const (
	HeaderFirstID        = "tierq-first-id"
	HeaderFirstPublished = "tierq-first-published-unix-ms"
)

// addedHeaders is how many headers a copy gets at most.
const addedHeaders = 15

// MaxHops is how many dead-letter queues a message may go through.
const MaxHops = 8

// Hops is how many dead-letter queues a message has come through. What is no number counts as none.
func Hops(headers []queue.Header) int {
	for i := range headers {
		if headers[i].Name == HeaderHops {
			n, err := strconv.ParseUint(string(headers[i].Value), 10, 16)
			if err != nil {
				return 0
			}
			return int(n)
		}
	}
	return 0
}

// Origin is where a dead letter lies.
type Origin struct {
	Queue     string
	Partition uint32
	Group     string
	Shard     uint64 // 0: not known
}

// Copy makes the message for the dead-letter queue: body, key, priority and headers, and where it comes from. Its times
// to live and delays are the target's own; Original gives those of the letter back. why is not empty when there can be
// none: the letter is to stay where it is.
func Copy(d *queue.DeadLetter, from Origin) (m queue.Message, why string) {
	hops := Hops(d.Message.Headers) + 1
	if hops > MaxHops {
		return m, "it has come through " + strconv.Itoa(hops-1) + " dead-letter queues: they lead to each other"
	}
	m = queue.Message{Seq: queue.Seq(d.ExportNumber), Key: d.Message.Key, Body: d.Message.Body,
		Priority: d.Message.Priority, Headers: make([]queue.Header, 0, len(d.Message.Headers)+addedHeaders)}
	for _, h := range d.Message.Headers {
		if !isOfLetter(h) {
			m.Headers = append(m.Headers, h)
		}
	}
	values := make([]byte, 0, len(from.Queue)+len(from.Group)+len(d.Reason)+64) // the added values share one array
	header := func(name string, value []byte) {
		m.Headers = append(m.Headers, queue.Header{Name: name, Value: slices.Clip(value)})
		values = value[len(value):]
	}
	add := func(name, value string) { header(name, append(values, value...)) }
	number := func(name string, value uint64) { header(name, strconv.AppendUint(values, value, 10)) }
	add(HeaderQueue, from.Queue)
	number(HeaderPartition, uint64(from.Partition))
	add(HeaderGroup, from.Group)
	number(HeaderAddress, uint64(d.Address))
	number(HeaderAttempts, uint64(d.Attempts))
	add(HeaderReason, d.Reason)
	number(HeaderFirstFailure, uint64(d.FirstFailure))
	number(HeaderLastFailure, uint64(d.DeadAt))
	number(HeaderHops, uint64(hops))
	bare := len(m.Headers)
	if d.Message.VisibleAt > d.DeadAt {
		number(HeaderDue, uint64(d.Message.VisibleAt))
	}
	life := d.Message.LifeLength()
	if life != queue.EndlessLife {
		number(HeaderTTL, uint64(life))
	}
	if m.Priority != 0 {
		number(HeaderPriority, uint64(m.Priority))
	}
	if replaced := packReplaced(d.Message.Headers); replaced != "" {
		add(HeaderReplaced, replaced)
	}
	if !fits(m.Headers) && d.ExportState == queue.ExportExporting { // An older host has sent the letter on its way.
		m.Headers = m.Headers[:bare]
	}
	if !fits(m.Headers) {
		return m, "its own headers leave no room for those of a dead letter"
	}
	if hops == 1 && from.Shard != 0 {
		m.Headers = withFirst(m.Headers, d, from.Shard)
	}
	if n := attemptsBefore(d.Message.Headers); hops > 1 && n > 0 {
		m.Headers = ifRoom(m.Headers, queue.Header{Name: HeaderEarlierAttempts, Value: strconv.AppendUint(nil, n, 10)})
	}
	if life == queue.EndlessLife {
		m.Headers = ifRoom(m.Headers, queue.Header{Name: HeaderTTL, Value: append(values, '0')})
	}
	return m, ""
}

func fits(headers []queue.Header) bool {
	return len(headers) <= queue.MaxHeaders && headerBytes(headers) <= queue.MaxLargeHeaderBytes
}

// attemptsBefore is how many attempts a message has had in the queues that it has come through.
func attemptsBefore(headers []queue.Header) (sum uint64) {
	for _, h := range headers {
		if h.Name == HeaderAttempts || h.Name == HeaderEarlierAttempts {
			n, _ := strconv.ParseUint(string(h.Value), 10, 40)
			sum += n
		}
	}
	return sum
}

// withFirst adds where and when a message was published, if there is room.
func withFirst(headers []queue.Header, d *queue.DeadLetter, shard uint64) []queue.Header {
	return ifRoom(headers,
		queue.Header{Name: HeaderFirstID, Value: fmt.Appendf(nil, "%d-%d", shard, uint64(d.Address))},
		queue.Header{Name: HeaderFirstPublished, Value: strconv.AppendUint(nil, uint64(d.Message.Stamp), 10)})
}

// ifRoom adds headers, unless that would push them over a limit.
func ifRoom(headers []queue.Header, added ...queue.Header) []queue.Header {
	more := append(headers, added...)
	crosses := func(limit int) bool { return headerBytes(headers) <= limit && headerBytes(more) > limit }
	if len(more) > queue.MaxHeaders || crosses(queue.MaxHeaderBytes) || crosses(queue.MaxLargeHeaderBytes) {
		return headers
	}
	return more
}

func headerBytes(headers []queue.Header) (n int) {
	for i := range headers {
		n += len(headers[i].Name) + len(headers[i].Value)
	}
	return n
}
