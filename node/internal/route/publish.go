package route

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/internal/apierror"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Publish publishes a batch that names none of n partitions: in parts by key, or whole in the partition that turn
// chooses. A part with a message that exceeds, by this host's knowledge, a limit of the queue goes first and alone. If
// its leader refuses the part for that, nothing is stored, as in a queue of one partition.
func Publish(ctx context.Context, h Handler[tierqv1.PublishRequest, tierqv1.PublishResponse], m *tierqv1.PublishRequest,
	n int, turn func() uint32, exceeds func(*tierqv1.OutMessage) bool) (*tierqv1.PublishResponse, error) {
	switch {
	case m.GetProducerId() != 0:
		return nil, code.New(code.InvalidArgument, "partition: queue %q has %d, and a producer's seqs count per "+
			"partition: name the partition, and number its messages separately", m.GetQueue(), n)
	case m.ExpectedLastAddress != nil:
		return nil, code.New(code.InvalidArgument,
			"partition: expected_last_address applies to one partition, and queue %q has %d: name it", m.GetQueue(), n)
	}
	parts := split(m, uint32(n), sync.OnceValue(turn))
	if m.GetAtomic() && len(parts) > 1 {
		return nil, code.New(code.AtomicPartitions, "atomic: the keys of the messages belong to %d partitions: %s", len(parts), code.AtomicPartitions.Info().Text)
	}
	var suspect *publishPart
	if i := slices.IndexFunc(m.GetMessages(), exceeds); i >= 0 {
		suspect = parts[slices.IndexFunc(parts, func(p *publishPart) bool { return slices.Contains(p.places, i) })]
		suspect.send(ctx, h)
		if suspect.err != nil && code.Is(apierror.Of(suspect.err), code.TooLarge, code.DelayTooLong) {
			return nil, suspect.err
		}
	}
	var wg sync.WaitGroup
	for _, p := range parts {
		if p != suspect {
			wg.Go(func() { p.send(ctx, h) })
		}
	}
	wg.Wait()
	return joinPublish(parts, len(m.GetMessages()))
}

// publishPart is what one partition gets of a batch.
type publishPart struct {
	request  *tierqv1.PublishRequest
	places   []int // in the batch
	response *tierqv1.PublishResponse
	err      error
}

// namedMessage begins a refusal that is about one message of a request.
var namedMessage = regexp.MustCompile(`^messages\[(\d+)\]`)

// send publishes the part. A refusal that names a message gets that message's place in the whole batch.
func (p *publishPart) send(ctx context.Context, h Handler[tierqv1.PublishRequest, tierqv1.PublishResponse]) {
	if p.response, p.err = Call(ctx, h, p.request); p.err == nil {
		return
	}
	e := *apierror.Of(p.err)
	if m := namedMessage.FindStringSubmatch(e.Text); m != nil {
		if i, _ := strconv.Atoi(m[1]); i < len(p.places) && p.places[i] != i {
			e.Text = fmt.Sprintf("messages[%d]%s", p.places[i], e.Text[len(m[0]):])
			p.err = &e
		}
	}
}

// split gives every message its partition; messages of one partition keep their order.
func split(m *tierqv1.PublishRequest, n uint32, keyless func() uint32) []*publishPart {
	byPartition := map[uint32]*publishPart{}
	var out []*publishPart
	for i, one := range m.GetMessages() {
		p, ok := one.PartitionOf(n)
		if !ok {
			p = keyless()
		}
		part := byPartition[p]
		if part == nil {
			part = &publishPart{request: &tierqv1.PublishRequest{Queue: m.GetQueue(), Atomic: m.GetAtomic(), Partition: proto.Uint32(p)}}
			byPartition[p] = part
			out = append(out, part)
		}
		part.request.Messages = append(part.request.Messages, one)
		part.places = append(part.places, i)
	}
	return out
}

// joinPublish puts the answers of a split batch together. A batch of which nothing was answered fails as a whole, and its outcome is unknown
// if that of a part is.
func joinPublish(parts []*publishPart, n int) (*tierqv1.PublishResponse, error) {
	out := &tierqv1.PublishResponse{Results: make([]*tierqv1.PublishResult, n)}
	var failed error
	unknown := false
	for _, p := range parts {
		if p.err != nil {
			e := apierror.DetailOf(p.err)
			if maybe := e.GetEffect() == tierqv1.Effect_EFFECT_MAYBE; failed == nil || maybe && !unknown {
				failed, unknown = p.err, maybe
			}
			for _, i := range p.places {
				out.Results[i] = &tierqv1.PublishResult{
					Code: e.GetCode(), Name: e.GetName(), Text: e.GetText(), Partition: p.request.GetPartition(),
					Class: code.Code(e.GetCode()).Info().Class.Label(), Effect: e.GetEffect(),
				}
			}
			continue
		}
		r := p.response
		if len(out.Parts) == 0 {
			out.Shard, out.Index, out.LeaderHost, out.LeaderApi, out.Warning, out.DataCopies = r.Shard, r.Index, r.LeaderHost, r.LeaderApi, r.Warning, r.DataCopies
		}
		out.DataCopies, out.Partitions = min(out.DataCopies, r.DataCopies), max(out.Partitions, r.Partitions)
		out.Parts = append(out.Parts, &tierqv1.PublishedPart{Partition: p.request.GetPartition(), Shard: r.Shard, Index: r.Index, DataCopies: r.DataCopies})
		for j, i := range p.places {
			out.Results[i] = r.Results[j]
		}
	}
	if len(out.Parts) == 0 {
		return nil, failed
	}
	return out, nil
}
