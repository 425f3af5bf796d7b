package movetask

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

const (
	// exportWait bounds how long a start waits for letters on their way to the dead-letter queue.
	exportWait = 2 * time.Second
	// idBound keeps the ids that a host chooses short enough to type.
	idBound = 1e12
)

// service implements tierq.v1.RedriveService.
type service struct{ Options }

// Service returns the handler of tierq.v1.RedriveService. Each call's context names the tenant.
func (t *Tasks) Service() tierqv1connect.RedriveServiceHandler { return service{t.o} }

func (s service) StartRedrive(ctx context.Context,
	req *connect.Request[tierqv1.StartRedriveRequest]) (*connect.Response[tierqv1.StartRedriveResponse], error) {
	r, err := s.start(ctx, req.Msg)
	return route.Answer(&tierqv1.StartRedriveResponse{Redrive: describeRedrive(r)}, err)
}

func (s service) start(ctx context.Context, m *tierqv1.StartRedriveRequest) (catalog.Redrive, error) {
	v, err := s.Catalog.ReadCatalog(ctx)
	if err != nil {
		return catalog.Redrive{}, err
	}
	sel, err := s.selectLetters(ctx, m.GetQueue(), m.GetGroup(), api.RoleAdmin, m.GetLetters())
	if err != nil {
		return catalog.Redrive{}, err
	}
	r := sel.Redrive
	r.ID, r.State = cmp.Or(m.GetOperationId(), 1+rand.Uint64N(idBound)), catalog.TaskRunning
	r.Limit, r.Rate = m.GetLimit(), m.GetRatePerSecond()
	for _, old := range v.Redrives(r.QueueID) {
		same := old.RedriveSpec == r.RedriveSpec && slices.Equal(old.Addresses, r.Addresses)
		if old.ID == r.ID || same && old.State == catalog.TaskRunning {
			return old, nil
		}
	}
	if r.Ends, r.MovedEnds, err = s.measure(ctx, sel); err != nil {
		return r, err
	}
	_, err = s.Member.ChangeAndSee(ctx, &catalog.StartRedrive{Redrive: r})
	return r, err
}

// measure returns the last addresses of the partitions in which the group has dead letters, and those of the
// dead-letter queue. Later letters are not the redrive's, so it ends although letters keep dying.
func (s service) measure(ctx context.Context, sel selection) (ends, movedEnds []uint64, err error) {
	if sel.ofFormer() { // The group's own letters stay.
		sel.group = nil
	}
	if sel.group, err = s.awaitExports(ctx, sel); err != nil {
		return nil, nil, err
	}
	ends = make([]uint64, len(sel.queue.Shards))
	for _, g := range sel.group {
		p := g.GetPartition()
		if g.GetDead() == 0 || int(p) >= len(ends) || sel.OnePartition != 0 && sel.OnePartition != p+1 {
			continue
		}
		out, err := route.Call(ctx, s.Services.Queues.DescribeQueue,
			&tierqv1.DescribeQueueRequest{Name: sel.source, Partition: &p})
		if err != nil {
			return nil, nil, err
		}
		ends[p] = out.GetQueue().GetLastAddress()
	}
	var t catalog.Task
	if sel.dead.ID != 0 {
		err = sourceQueue{s.Services, sel.dead}.measure(ctx, &t)
	}
	if err != nil {
		e := *apierror.Of(err)
		e.Effect, e.Text = code.EffectNone, "dead-letter queue "+sel.dead.Name+": "+apierror.Sentence(&e)+
			"; with an empty dead_letter_queue only the dead letters in the group are redriven"
		return nil, nil, &e
	}
	return ends, t.Ends, nil
}

// awaitExports lets the letters arrive that are on their way, because those are in neither place. It returns the group
// as it is then.
func (s service) awaitExports(ctx context.Context, sel selection) (group []*tierqv1.Group, err error) {
	due := map[uint32]uint64{}
	for _, g := range sel.group {
		due[g.GetPartition()] = g.GetExported() + g.GetExports()
	}
	underWay := func(g *tierqv1.Group) bool {
		return g.GetExports() > 0 && g.GetParked() == nil && g.GetExported() < due[g.GetPartition()]
	}
	group = sel.group
	for end := time.Now().Add(exportWait); err == nil && sel.dead.ID != 0 && slices.ContainsFunc(group, underWay) &&
		time.Now().Before(end) && sleep(ctx, firstPause, nil); {
		group, err = s.findGroup(ctx, sel.queue, sel.Group)
	}
	return group, err
}

func (s service) ListRedrives(ctx context.Context,
	req *connect.Request[tierqv1.ListRedrivesRequest]) (*connect.Response[tierqv1.ListRedrivesResponse], error) {
	all, err := s.list(ctx, req.Msg.GetQueue(), req.Msg.GetId())
	out := &tierqv1.ListRedrivesResponse{}
	for _, r := range all {
		out.Redrives = append(out.Redrives, describeRedrive(r))
	}
	return route.Answer(out, err)
}

// list returns the redrives of a queue, or the one with an id that is not 0. The read is linearizable.
func (s service) list(ctx context.Context, name string, id uint64) ([]catalog.Redrive, error) {
	v, err := s.Catalog.ReadCatalog(ctx)
	if err != nil {
		return nil, err
	}
	q, ok := fleet.QueueIn(ctx, v, name)
	if !ok {
		return nil, fleet.UnknownQueue(ctx, v, name)
	}
	if id == 0 {
		return v.Redrives(q.ID), nil
	}
	if r, ok := v.Redrive(q.ID, id); ok {
		return []catalog.Redrive{r}, nil
	}
	return nil, code.New(code.InvalidArgument, "id: queue %s remembers no redrive %d: list its redrives", name, id)
}

func (s service) CancelRedrive(ctx context.Context,
	req *connect.Request[tierqv1.CancelRedriveRequest]) (*connect.Response[tierqv1.CancelRedriveResponse], error) {
	found, err := s.list(ctx, req.Msg.GetQueue(), req.Msg.GetId())
	if err == nil && req.Msg.GetId() == 0 {
		err = code.New(code.InvalidArgument, "id: name a redrive that the list of the queue's redrives shows")
	}
	if err != nil {
		return nil, err
	}
	r := found[0]
	if r.State == catalog.TaskRunning {
		cancel := catalog.RedriveProgress{QueueID: r.QueueID, ID: r.ID, State: catalog.TaskCancelling}
		_, err = s.Member.ChangeAndSee(ctx, &catalog.ReportRedrives{Reports: []catalog.RedriveProgress{cancel}})
		if now, ok := s.Member.View().Redrive(r.QueueID, r.ID); ok {
			r = now
		}
	}
	return route.Answer(&tierqv1.CancelRedriveResponse{Redrive: describeRedrive(r)}, err)
}

func describeRedrive(r catalog.Redrive) *tierqv1.Redrive {
	out := &tierqv1.Redrive{
		Id: r.ID, Group: r.Group, Limit: r.Limit, RatePerSecond: r.Rate, StartedUnixMs: r.StartedMs,
		State: tierqv1.RedriveState(r.State), Redriven: r.Redriven, Skipped: r.Skipped,
		Letters: &tierqv1.LetterSelection{
			Addresses: r.Addresses, ReasonPrefix: r.ReasonPrefix, OlderThanMs: r.OlderMs,
			DeadLetterQueue: &r.DeadLetterQueue, FormerQueue: r.Former.Queue, FormerGroup: r.Former.Group,
		},
	}
	if r.OnePartition != 0 {
		out.Letters.Partition = new(r.OnePartition - 1)
	}
	if r.Counted {
		out.Total = new(max(min(r.Matched, cmp.Or(r.Limit, r.Matched)), r.Redriven+r.Skipped))
	}
	if r.Code != 0 {
		out.Problem = apierror.Detail(code.New(r.Code, "%s", strings.ToValidUTF8(r.Problem, "")))
	}
	return out
}
