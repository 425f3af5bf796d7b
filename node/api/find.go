package api

import (
	"cmp"
	"context"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// Messages is what tierq.v1.MessageService needs of a host. Its rules are the Backend's.
type Messages interface {
	// Find reads at the group's home, or without a group on any replica.
	Find(ctx context.Context, r Find) (queue.Found, error)
	// Act works at the group's home. The answer has no partitions.
	Act(ctx context.Context, r Act) (*tierqv1.ActOnMessagesResponse, error)
}

// Find is a search in one partition. With a Group, Search.In has the conditions, and the host fills in the rest.
type Find struct {
	Queue     string
	Partition Partition
	Group     string
	Search    queue.Search
}

// SearchFor is about how long one call searches.
const SearchFor = time.Second

// Progress says which share of a search's span lies before an address; 0 is the end.
func Progress(span queue.AddressRange, next queue.Address) float64 {
	if next == 0 || next > span.Last {
		return 1
	}
	return float64(next-min(next, span.First)) / float64(span.Last+1-min(next, span.First))
}

// messageService implements tierq.v1.MessageService.
type messageService struct{ *Server }

func (s messageService) FindMessages(ctx context.Context,
	req *connect.Request[tierqv1.FindMessagesRequest]) (*connect.Response[tierqv1.FindMessagesResponse], error) {
	m := req.Msg
	r, err := findOf(m)
	if err != nil {
		return nil, err
	}
	return route.All(ctx, s.router, m, s.findInAll, func() (*tierqv1.FindMessagesResponse, error) {
		found, err := s.messages.Find(ctx, r)
		out := &tierqv1.FindMessagesResponse{
			NextPartition: m.GetPartition(), NextAddress: uint64(found.Next),
			Searched: found.Seen, Progress: Progress(found.Span, found.Next),
		}
		for i := range found.Messages {
			one := &tierqv1.FoundMessage{
				Message: protoBrowsed(&found.Messages[i], r.Queue, m.GetPartition(), m.MaxBodyBytes),
			}
			if found.Standings != nil {
				at := &found.Standings[i]
				one.State, one.Attempts, one.Reason = protoState(at.State), at.Attempts, at.Reason
				one.NotBeforeUnixMs, one.Consumer = uint64(at.NotBefore), at.Consumer
			}
			out.Messages = append(out.Messages, one)
		}
		return out, err
	})
}

func findOf(m *tierqv1.FindMessagesRequest) (Find, error) {
	r := Find{Queue: m.GetQueue(), Partition: m.Partition, Group: m.GetGroup()}
	if m.GetQuery().IsAboutGroup() {
		r.Group = groupName(r.Group)
	}
	limit, badLimit := pageOf(m.GetLimit())
	from, badFrom := addressOf("from_address", m.GetFromAddress())
	var err error
	r.Search, err = searchOf(m.GetQuery(), r.Group != "", queue.StatesAll)
	r.Search.From, r.Search.Limit, r.Search.MaxBytes = from, limit, browseBytes
	r.Search.Unmatched, r.Search.WithHistory = m.GetUnmatched(), m.GetWithHistory()
	return r, cmp.Or(badLimit, badFrom, err)
}

func (s messageService) findInAll(ctx context.Context, m *tierqv1.FindMessagesRequest,
	n int) (*tierqv1.FindMessagesResponse, error) {
	limit, _ := pageOf(m.GetLimit()) // The handler has checked the limit.
	out, began := &tierqv1.FindMessagesResponse{}, time.Now()
	var err error
	out.NextPartition, out.NextAddress, err = route.Walk(ctx, n, m.GetFromPartition(), m.GetFromAddress(),
		uint64(limit), func(p uint32, from, left uint64) (uint64, uint64, error) {
			if time.Since(began) >= SearchFor || proto.Size(out) >= browseBytes {
				return 0, max(from, 1), nil
			}
			one := route.InPartition(m, p)
			one.FromAddress, one.Limit = from, uint32(left)
			resp, err := route.Call(ctx, s.FindMessages, one)
			out.Messages, out.Searched = append(out.Messages, resp.GetMessages()...), out.Searched+resp.GetSearched()
			out.Progress = (float64(p) + resp.GetProgress()) / float64(n)
			return uint64(len(resp.GetMessages())), resp.GetNextAddress(), err
		})
	return out, err
}
