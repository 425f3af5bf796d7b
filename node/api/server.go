package api

import (
	"context"
	"io"
	"math"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/internal/admission"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// Bounds of a call.
const (
	// defaultDeadline holds for calls without a deadline of their own, and longPollSlack is added to a receive's wait.
	defaultDeadline = 10 * time.Second
	longPollSlack   = 10 * time.Second
	// maxWait bounds a receive's wait, and defaultWait holds if the receive names none.
	defaultWait = 5 * time.Second
	maxWait     = 20 * time.Second
	// maxReceive bounds the messages of one receive, maxSettle the receipts of one settle.
	maxReceive = 1000
	// maxReceiveBytes is the default and the greatest max_bytes of a receive. The size of an answer bounds it further.
	maxReceiveBytes = 4 << 20
	maxSettle       = 1000
)

// Server serves tierq.v1 over a Backend. Forward is nil on the peer API: there a call that belongs elsewhere is
// refused with the right host's name, so that a call is forwarded at most twice, by the host that took it.
type Server struct {
	backend          Backend
	pager            QueuePager
	checks           Checks
	monitor          Monitor
	relabel          SetLabelsFunc
	examine          func(ctx context.Context, name string, partition uint32, w io.Writer) error
	credentials      func(token string) (accessKeyID, secret string)
	router           *route.Router
	log              *zap.Logger
	gate             *admission.Gate
	homes            HomesFunc
	warn             WarnFunc
	forwardConsumers bool
	// onRefusal counts.
	onRefusal func(code.Code)
	onFailure func(ctx context.Context, queue string, err error)
	// releaser gives back unsent messages in place of this server; it may be nil.
	releaser *Server
	admit    func(ctx context.Context, messages int) error
	begin    BeginFunc
	// bodiesInLog may be nil.
	bodiesInLog func() bool
	now         func() (queue.Stamp, error)

	replication replicationService
	layouts     Layouts
	backups     backupService
	standbys    standbyService
	copyHold    CopyHoldFunc
	schedules   Schedules
	search      SearchFunc
	preview     PreviewFunc
	messages    Messages
	groupHolds  GroupHolds
	job         JobFunc
	trail       Trail
	owners      Owners

	deleteMessage DeleteMessageFunc
}

// Forward returns the client and base URL of a host's peer API.
type Forward func(host uint64) (client *http.Client, baseURL string)

// Mux is where handlers are registered; *http.ServeMux is one.
type Mux interface {
	Handle(pattern string, handler http.Handler)
}

// Options configure a Server.
type Options struct {
	Backend Backend
	// Pager serves ListQueues; with nil, Backend answers with all queues, like an older host.
	Pager QueuePager
	// Checks serves CheckService; nil leaves that service out.
	Checks Checks
	// Monitor serves MonitorService; nil leaves that service out.
	Monitor Monitor
	// Credentials returns the AWS credentials of a new token that was made for SQS; nil answers with none.
	Credentials func(token string) (accessKeyID, secret string)
	// Replicate serves ReplicationService; nil leaves that service out.
	Replicate ReplicateFunc
	// Hold and RecordBackup serve BackupService; nil refuses the call.
	Hold         HoldFunc
	RecordBackup RecordBackupFunc
	// SetStandby serves StandbyService; nil refuses the call.
	SetStandby SetStandbyFunc
	// CopyHold is called by MatchGroups; nil copies no hold.
	CopyHold CopyHoldFunc
	// Layouts serves LayoutService; nil leaves that service out.
	Layouts Layouts
	// Schedules serves ScheduleService; nil leaves that service out.
	Schedules Schedules
	// Search serves a Browse with a filter; nil refuses such a call.
	Search SearchFunc
	// Preview serves PreviewService; nil leaves that service out, and the counts in other answers.
	Preview PreviewFunc
	// Messages serves MessageService; nil leaves that service out.
	Messages Messages
	// GroupHolds serves HoldService; nil leaves that service out.
	GroupHolds GroupHolds
	// Job serves JobService; nil leaves that service out.
	Job JobFunc
	// DeleteMessage serves CancelJob, together with Job and Messages; nil refuses that call.
	DeleteMessage DeleteMessageFunc
	// Trail records the admin acts that come through a Door; nil records none.
	Trail Trail
	// Owners finds the tenant and the queue of an act that names only an id; it may be nil.
	Owners Owners
	// Examine is Backend.SaveShard that also reads a replica that serves nothing; nil uses Backend.SaveShard.
	Examine func(ctx context.Context, name string, partition uint32, w io.Writer) error
	// Forward finds other hosts' peer APIs; nil refuses calls that belong elsewhere.
	Forward Forward
	// ForwardReleases is Forward for a server that forwards no call. It serves only to give back unsent messages whose
	// home has moved.
	ForwardReleases Forward
	Logger          *zap.Logger
	OnForward       func()
	OnRefusal       func(code.Code)
	// OnFailure is told of leases that could not be given back for a consumer; it may be nil.
	OnFailure func(ctx context.Context, queue string, err error)
	// Gate is the budget of requests; nil makes one of the default size.
	Gate *admission.Gate
	// Admit may refuse the messages of a publish before anything is done with them; nil admits all.
	Admit func(ctx context.Context, messages int) error
	// Begin takes the publishes of streams that need no wait; nil sends all through Backend.Publish.
	Begin BeginFunc
	// BodiesInLog reports whether this host may keep new bodies in its Raft log; nil means that it does not.
	BodiesInLog func() bool
	// Homes looks up where a forwarded receive goes; nil begins at this host, and follows its redirects.
	Homes HomesFunc
	// Warn may be nil.
	Warn WarnFunc
	// ForwardConsumers forwards receives, consume streams and settles that do not ask for it.
	ForwardConsumers bool
	// Unnamed reports whether a full host has no address for clients, which acts as ForwardConsumers; it may be nil.
	Unnamed func() bool
	// Works reports whether a host is alive and not stalled; nil takes every host for working.
	Works func(host uint64) bool
	// Level keeps calls from being forwarded to a host that is too old for them; nil takes every host for new enough.
	Level LevelFunc
	// SetLabels serves a ConfigureQueue with new labels; nil refuses such a call.
	SetLabels SetLabelsFunc
	// Now reads the fleet's time, and fails while this host's clock is refused; nil reads the system's clock.
	Now func() (queue.Stamp, error)
}

// NewServer makes a server; register its handlers with Mount.
func NewServer(o Options) *Server {
	s := &Server{backend: o.Backend, router: newRouter(o), log: o.Logger, onRefusal: o.OnRefusal, admit: o.Admit}
	s.backups, s.copyHold = backupService{o.Hold, o.RecordBackup}, o.CopyHold
	s.standbys = standbyService{o.SetStandby}
	s.pager, s.layouts, s.schedules, s.search, s.messages = o.Pager, o.Layouts, o.Schedules, o.Search, o.Messages
	s.groupHolds, s.preview, s.job, s.deleteMessage = o.GroupHolds, o.Preview, o.Job, o.DeleteMessage
	s.replication, s.credentials, s.relabel = replicationService{o.Replicate}, o.Credentials, o.SetLabels
	s.checks, s.monitor, s.examine, s.onFailure = o.Checks, o.Monitor, o.Examine, o.OnFailure
	s.homes, s.warn, s.forwardConsumers, s.begin = o.Homes, o.Warn, o.ForwardConsumers, o.Begin
	s.trail, s.owners, s.bodiesInLog = o.Trail, o.Owners, o.BodiesInLog
	if s.gate = o.Gate; s.gate == nil {
		s.gate = admission.NewGate(admission.Options{})
	}
	if s.log == nil {
		s.log = zap.NewNop()
	}
	if s.onRefusal == nil {
		s.onRefusal = func(code.Code) {}
	}
	if s.now = o.Now; s.now == nil {
		s.now = systemTime
	}
	if s.admit == nil {
		s.admit = func(context.Context, int) error { return nil }
	}
	if o.ForwardReleases != nil {
		o.Forward, o.ForwardReleases = o.ForwardReleases, nil
		s.releaser = NewServer(o)
	}
	return s
}

func newRouter(o Options) *route.Router {
	r := &route.Router{
		Peer: o.Forward, PlaceOf: placeOf, OnForward: o.OnForward, Unnamed: o.Unnamed, Works: o.Works,
		Self: sync.OnceValue(func() uint64 { return o.Backend.Fleet().Self }), // Fleet reads every host and link.
		Partitions: func(ctx context.Context, queue string) int {
			n, _ := o.Backend.PartitionCount(ctx, queue)
			return int(n)
		},
		Shards: func(ctx context.Context, queue string) ([]uint64, int, error) {
			p, err := o.Backend.GroupPartitions(ctx, queue)
			return p.Shards, p.Open, err
		},
	}
	r.MayAsk = o.mayAsk
	if r.OnForward == nil {
		r.OnForward = func() {}
	}
	return r
}

// turn chooses one of a queue's n partitions, each in its turn.
func (s *Server) turn(ctx context.Context, queue string, n int) uint32 {
	return s.router.Turn([2]string{TenantOf(ctx), queue}, n)
}

func (s *Server) handlerOptions() []connect.HandlerOption {
	return []connect.HandlerOption{
		connect.WithCompressMinBytes(math.MaxInt), // compressing answers costs more CPU than the network they save
		connect.WithInterceptors(endWithCause{}, serverStreams{s}, connect.UnaryInterceptorFunc(s.intercept)),
	}
}

// MountRedrives registers RedriveService, whose handler is built on Services.
func (s *Server) MountRedrives(mux Mux, h tierqv1connect.RedriveServiceHandler) {
	gatedMux{mux, s}.Handle(tierqv1connect.NewRedriveServiceHandler(h, s.handlerOptions()...))
}

// MountMessageMoves registers MessageMoveService, whose handler is built on Services.
func (s *Server) MountMessageMoves(mux Mux, h tierqv1connect.MessageMoveServiceHandler) {
	gatedMux{mux, s}.Handle(tierqv1connect.NewMessageMoveServiceHandler(h, s.handlerOptions()...))
}

// Mount registers the services on mux.
func (s *Server) Mount(mux Mux) {
	mux = gatedMux{mux, s}
	opts := s.handlerOptions()
	mux.Handle(tierqv1connect.NewQueueServiceHandler(queueService{s}, opts...))
	mux.Handle(tierqv1connect.NewGroupServiceHandler(groupService{s}, opts...))
	mux.Handle(tierqv1connect.NewAdminServiceHandler(adminService{s}, opts...))
	mux.Handle(tierqv1connect.NewStatusServiceHandler(statusService{s}, opts...))
	mux.Handle(tierqv1connect.NewFleetServiceHandler(fleetService{s}, opts...))
	mux.Handle(tierqv1connect.NewAccessServiceHandler(accessService{s}, opts...))
	mux.Handle(tierqv1connect.NewBackupServiceHandler(s.backups, opts...))
	mux.Handle(tierqv1connect.NewStandbyServiceHandler(s.standbys, opts...))
	mux.Handle(tierqv1connect.NewSnapshotServiceHandler(snapshotService{s}, opts...))
	mux.Handle(tierqv1connect.NewStreamServiceHandler(streamService{s}, opts...))
	mux.Handle(tierqv1connect.NewDeclareServiceHandler(declareService{s}, opts...))
	if s.checks != nil {
		mux.Handle(tierqv1connect.NewCheckServiceHandler(checkService{s}, opts...))
	}
	if s.monitor != nil {
		mux.Handle(tierqv1connect.NewMonitorServiceHandler(monitorService{s}, opts...))
	}
	if s.schedules != nil {
		mux.Handle(tierqv1connect.NewScheduleServiceHandler(scheduleService{s}, opts...))
	}
	if s.preview != nil {
		mux.Handle(tierqv1connect.NewPreviewServiceHandler(previewService{s}, opts...))
	}
	if s.groupHolds != nil {
		mux.Handle(tierqv1connect.NewHoldServiceHandler(holdService{s}, opts...))
	}
	if s.job != nil {
		mux.Handle(tierqv1connect.NewJobServiceHandler(jobService{s}, opts...))
	}
	if s.messages != nil {
		mux.Handle(tierqv1connect.NewMessageServiceHandler(messageService{s}, opts...))
	}
	if s.layouts != nil {
		mux.Handle(tierqv1connect.NewLayoutServiceHandler(layoutService{s.layouts}, opts...))
	}
	if s.replication.replicate != nil {
		mux.Handle(tierqv1connect.NewReplicationServiceHandler(s.replication, opts...))
	}
}

// intercept gives every page its size, and every error its details.
func (s *Server) intercept(next connect.UnaryFunc) connect.UnaryFunc {
	next = s.withPreview(next)
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		resp, err := s.serveUnary(ctx, req, next)
		if err == nil {
			RightsOf(ctx).Grants.hideAnswer(resp.Any().(proto.Message))
			cutPage(emptyAnswer(req.Header()), resp.Any())
			return resp, nil
		}
		if _, ok := err.(*connect.Error); !ok {
			e := apierror.Of(err)
			if !leftPoll(ctx, req, e) {
				s.onRefusal(e.Code)
			}
			if e.Code == code.Internal {
				s.log.Error("call failed", zap.String("procedure", req.Spec().Procedure), zap.Error(err))
			}
		}
		return nil, toConnect(err)
	}
}

// serveUnary reads a call's request, holds the request to the caller's grants, and serves it with a deadline.
func (s *Server) serveUnary(ctx context.Context, req connect.AnyRequest,
	next connect.UnaryFunc) (connect.AnyResponse, error) {
	msg := req.Any().(proto.Message)
	hold, err := readUnary(ctx, msg)
	if err != nil {
		return nil, err
	}
	defer hold.Served()
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, deadlineOf(msg))
		defer cancel()
	}
	if err := s.permit(ctx, msg); err != nil {
		return nil, err
	}
	return s.serveRecorded(hold.Context(ctx), req, next)
}

func deadlineOf(req any) time.Duration {
	r, ok := req.(interface{ GetWaitMs() uint32 })
	if !ok {
		return defaultDeadline
	}
	return time.Duration(r.GetWaitMs())*time.Millisecond + longPollSlack
}

// leftPoll reports whether a receive has ended only because its client has left, which is no fault of the fleet.
func leftPoll(ctx context.Context, req connect.AnyRequest, e *code.Error) bool {
	_, polls := req.Any().(*tierqv1.ReceiveRequest)
	return polls && e.Code == code.DeadlineExceeded && context.Cause(ctx) == context.Canceled
}
