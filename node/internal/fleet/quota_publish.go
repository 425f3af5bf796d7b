package fleet

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/internal/waitlock"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const (
	// quotaLook is how old the sum may be that a publish is checked with.
	quotaLook = 100 * time.Millisecond
	// quotaOpenPercent of its quota is what a tenant that was over it must come down to.
	quotaOpenPercent = 95
	// quotaRecounts is how many refusals a second get a count of their own. The others go by the last count.
	quotaRecounts = 20
)

// publishQuotas counts how fast each tenant publishes, and how much it stores.
type publishQuotas struct {
	mu    sync.Mutex
	rates map[string]*publishRate // by tenant
	bytes map[string]*byteQuota   // by tenant
}

func newPublishQuotas() publishQuotas {
	return publishQuotas{rates: map[string]*publishRate{}, bytes: map[string]*byteQuota{}}
}

func (p *publishQuotas) limiter(tenant string, perSecond uint32) *publishRate {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.rates[tenant]
	if l == nil || l.perSecond != float64(perSecond) {
		l = &publishRate{perSecond: float64(perSecond)}
		p.rates[tenant] = l
	}
	return l
}

// keepTenants forgets what was counted of tenants that are no more.
func (p *publishQuotas) keepTenants(v *catalog.View) {
	p.mu.Lock()
	defer p.mu.Unlock()
	gone := func(name string) bool { _, ok := v.Tenant(name); return !ok && name != catalog.DefaultTenant }
	maps.DeleteFunc(p.rates, func(name string, _ *publishRate) bool { return gone(name) })
	maps.DeleteFunc(p.bytes, func(name string, _ *byteQuota) bool { return gone(name) })
}

// Admit takes messages from the rate of ctx's tenant.
func (qs *Quotas) Admit(ctx context.Context, messages int) error {
	tenant := callingTenant(ctx)
	t, _ := qs.View().Tenant(tenant)
	if err := qs.admitBytes(ctx, t); err != nil || t.PublishRate == 0 {
		return err
	}
	wait := qs.publishes.limiter(tenant, t.PublishRate).take(messages, time.Now())
	if wait == 0 {
		return nil
	}
	return &code.Error{Code: code.RateLimited, Effect: code.EffectNone, RetryAfterMs: uint32(min(wait.Milliseconds()+1, 60_000)),
		Text: fmt.Sprintf("the tenant may publish %d messages a second through each host: slow down, or raise the "+
			"quota with %s", t.PublishRate, advice.RaiseQuota(t.Name, "publish-rate", uint64(t.PublishRate), 0))}
}

// AdmitFiring is Admit for the messages of a schedule.
func (qs *Quotas) AdmitFiring(ctx context.Context, shard uint64, messages int) error {
	return qs.Admit(api.WithTenant(ctx, TenantName(qs.View(), shard)), messages)
}

// byteQuota is what one tenant stores, as this host last added it up.
type byteQuota struct {
	mu       waitlock.Mutex
	looked   time.Time
	max      uint64
	stored   uint64
	over     bool
	recounts *rate.Limiter
	// payload is about the part of stored that is bodies, headers and keys. It only words a refusal.
	payload atomic.Uint64
}

func newByteQuota() *byteQuota {
	return &byteQuota{recounts: rate.NewLimiter(quotaRecounts, quotaRecounts)}
}

// look says whether publishes are refused. Once they are, they are until the sum is well below the quota.
//
// reported is a cheap sum that may include finished messages, and wanted is the exact one. Only wanted leads to a
// refusal. The sums are taken again when they are old or the quota is another one, and before most refusals: a consumer
// may have just made room.
func (q *byteQuota) look(limit uint64, now time.Time, reported, wanted func() uint64) (over bool, stored uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.max != limit || now.Sub(q.looked) >= quotaLook || q.over && q.recounts.AllowN(now, 1) {
		closes := limit
		if q.max == limit && q.over {
			closes = limit/100*quotaOpenPercent + limit%100*quotaOpenPercent/100
		}
		if q.max, q.looked, q.stored = limit, now, reported(); q.stored >= closes {
			begun := time.Now()
			q.stored = wanted()
			q.looked = now.Add(time.Since(begun)) // A slow count must not be old at its end.
		}
		q.over = q.stored >= closes
	}
	return q.over, q.stored
}

// admitBytes refuses publishes of a tenant whose queues store what they may.
func (qs *Quotas) admitBytes(ctx context.Context, t catalog.Tenant) error {
	if t.MaxBytes == 0 {
		return nil
	}
	qs.publishes.mu.Lock()
	q := qs.publishes.bytes[t.Name]
	if q == nil {
		q = newByteQuota()
		qs.publishes.bytes[t.Name] = q
	}
	qs.publishes.mu.Unlock()
	over, stored := q.look(t.MaxBytes, time.Now(), func() uint64 {
		sum, _ := qs.sumOf(t.Name, quotaLook/10)
		q.payload.Store(sum.stored - min(sum.stored, sum.unmatched))
		return sum.charged
	}, func() uint64 { return qs.wantedBytes(ctx, qs.View(), t.Name) })
	if !over {
		return nil
	}
	return &code.Error{Code: code.QuotaExceeded, Effect: code.EffectNone, RetryAfterMs: 1000,
		Text: fmt.Sprintf("the tenant's queues store %d bytes, with the overhead of messages and dedup ids, and may "+
			"store %d: %s, or raise the quota with %s", stored, t.MaxBytes, advice.FreeQuota(q.payload.Load(), stored),
			advice.RaiseQuota(t.Name, "max-bytes", max(stored, t.MaxBytes), 0))}
}

// queueBytes adds up the bodies, headers and keys that some queues store, and what the byte quota charges for them.
func (qs *Quotas) queueBytes(v *catalog.View, queues ...catalog.Queue) (stored, charged uint64) {
	for _, q := range queues {
		for _, shard := range q.Shards {
			u := qs.shardUsage(v, shard)
			stored, charged = stored+u.Bytes, charged+u.Charged()
		}
	}
	return stored, charged
}

// shardUsage returns the newest usage of a partition that this host has or was told.
func (qs *Quotas) shardUsage(v *catalog.View, shard uint64) (u queue.Usage) {
	if r, ok := qs.ServingReader(shard); ok {
		u = queue.UsageOf(r)
	} else if note, ok := qs.raft.Cold().Note(shard); ok {
		u = usageOf(note)
	}
	p, _ := v.Placement(shard)
	for _, r := range p.Replicas {
		if r.Birth == catalog.BirthWitness || r.HostID == qs.id || qs.Withholds(r.HostID, shard) {
			continue
		}
		told, ok := qs.raft.Peers().Reported(r.HostID, shard)
		switch applied := queue.Index(told.Applied); {
		case !ok || applied < u.Applied:
		case applied == u.Applied: // Hosts of an older version report neither overhead nor groups.
			u.OverheadBytes, u.Groups = max(u.OverheadBytes, told.OverheadBytes), max(u.Groups, told.Groups)
		default:
			u = usageOf(told)
		}
	}
	return u
}

func usageOf(r peer.ShardReport) queue.Usage {
	return queue.Usage{
		Applied: queue.Index(r.Applied), Bytes: r.StoredBytes, OverheadBytes: r.OverheadBytes, Groups: r.Groups,
		UnmatchedBytes: r.UnmatchedBytes,
	}
}

// publishRate is a token bucket that holds one second's worth of messages and can go into debt. rate.Limiter can
// neither charge more than its burst nor take a part of a charge back. Safe for concurrent use.
type publishRate struct {
	perSecond float64

	mu     sync.Mutex
	spent  float64 // above perSecond: a debt
	looked time.Time
}

// take charges a whole batch, or charges nothing and returns how long to wait. A batch that is larger than the bucket
// passes when the bucket is full.
func (r *publishRate) take(messages int, now time.Time) (wait time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.After(r.looked) {
		r.spent, r.looked = max(r.spent-now.Sub(r.looked).Seconds()*r.perSecond, 0), now
	}
	if lacks := r.spent - max(r.perSecond-float64(messages), 0); lacks > 0 {
		return time.Duration(math.Ceil(lacks / r.perSecond * float64(time.Second)))
	}
	r.spent += float64(messages)
	return 0
}

// refund takes back the charge for messages that were not stored.
func (r *publishRate) refund(messages int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.spent = max(r.spent-float64(messages), 0)
}

// reportLag is how long a change on another host takes to arrive in a report: two intervals.
const reportLag = 600 * time.Millisecond

// AdmitRestore checks the bytes and groups of a filled queue before the queue is moved to its tenant. replace is the id
// of the queue that goes in exchange, or 0. Call done after the move.
func (qs *Quotas) AdmitRestore(
	ctx context.Context, tenant string, staged catalog.Queue, replace uint64,
) (done func(), err error) {
	if replace != 0 {
		// A forced recovery brings back what the tenant had, and no quota may stand in its way.
		return func() {}, nil
	}
	qs.awaitUsage(ctx, staged)
	v := qs.raft.Catalog()
	t, _ := v.Tenant(cmp.Or(tenant, catalog.DefaultTenant))
	var have uint64
	if t.MaxBytes != 0 {
		have = qs.wantedBytes(ctx, v, t.Name)
	}
	if _, more := qs.queueBytes(v, staged); t.MaxBytes != 0 && more > 0 && have+more > t.MaxBytes {
		return nil, code.New(code.LimitReached, "tenant %s may store %d bytes, and the restore adds %d to %d: raise the "+
			"quota with %s, and repeat the restore",
			t.Name, t.MaxBytes, more, have, advice.RaiseQuota(t.Name, "max-bytes", t.MaxBytes, have+more))
	}
	return qs.reserveGroups(ctx, t.Name, fmt.Sprintf("restore %d", staged.ID), qs.countGroups(v, staged))
}

// awaitUsage lets this host catch up with what a queue's partitions hold.
func (qs *Quotas) awaitUsage(ctx context.Context, q catalog.Queue) {
	var wait time.Duration
	for _, shard := range q.Shards {
		if part, err := qs.Partition(shard); err == nil {
			part.Freshen(ctx)
		} else if !qs.raft.Cold().Is(shard) {
			wait = reportLag
		}
	}
	select {
	case <-time.After(wait):
	case <-ctx.Done():
	}
}
