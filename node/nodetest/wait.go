package nodetest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
)

// patience bounds every wait for the hosts.
const patience = 30 * time.Second

// condition returns nil if it holds, and else what is missing.
type condition func(context.Context) error

// await tries a condition until it holds, a worker has failed, or the patience is over.
func (f *Fleet) await(holds condition) error {
	ctx, cancel := context.WithTimeout(context.Background(), f.patience)
	defer cancel()
	var missing error
	for pause := time.Millisecond; ; pause = min(2*pause, 10*time.Millisecond) {
		if err := f.workers.failed(); err != nil {
			return err
		}
		err := holds(ctx)
		if err == nil {
			return nil
		}
		if end, _ := ctx.Deadline(); missing == nil || time.Until(end) > f.patience/10 {
			missing = err // The last tries may fail only for lack of time.
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("after %v: %w", f.patience, missing)
		case <-time.After(pause):
		}
	}
}

// WaitIdle waits until a group of a queue of the default tenant has no message that is ready or in flight; the group ""
// is the default group. Each message that was published before the call is then finished or dead, or waits for a later
// time: its delay, its backoff, or that of an earlier message of its key. Dead letters have reached their dead-letter
// queue. WaitIdle also waits for the queue and the group to be created.
func (f *Fleet) WaitIdle(queue, group string) {
	if f.t != nil {
		f.t.Helper()
	}
	f.must(fmt.Sprintf("WaitIdle(%q, %q)", queue, group), f.waitIdle("", queue, group))
}

// WaitIdleIn is WaitIdle for a queue of a tenant, as a client names it in Options.Tenant.
func (f *Fleet) WaitIdleIn(tenant, queue, group string) {
	if f.t != nil {
		f.t.Helper()
	}
	f.must(fmt.Sprintf("WaitIdleIn(%q, %q, %q)", tenant, queue, group), f.waitIdle(tenant, queue, group))
}

func (f *Fleet) waitIdle(tenant, name, group string) error {
	tenant, group = cmp.Or(tenant, catalog.DefaultTenant), cmp.Or(group, api.DefaultGroup)
	if len(f.running()) == 0 {
		return errors.New("no host runs")
	}
	return f.await(func(ctx context.Context) error {
		// A handler may publish into a partition that a look has passed, so two looks must find the same messages.
		first, err := f.idle(ctx, tenant, name, group)
		if err != nil {
			return err
		}
		second, err := f.idle(ctx, tenant, name, group)
		if err == nil && !slices.Equal(first, second) {
			return errors.New("messages are still being published")
		}
		return err
	})
}

// idle fails unless a group is idle in each partition, and returns the last addresses of the partitions.
func (f *Fleet) idle(ctx context.Context, tenant, name, group string) (last []queue.Address, err error) {
	v, err := f.catalog(ctx)
	if err != nil {
		return nil, err
	}
	q, ok := v.Queue(tenant, name)
	if !ok {
		return nil, errors.New("the queue does not exist")
	}
	err = f.eachShardOf(q, func(s shard) error {
		groups, err := s.groups(ctx)
		if err != nil {
			return err
		}
		at := slices.IndexFunc(groups, func(g queue.GroupInfo) bool { return g.Name == group })
		if at < 0 {
			return errors.New("the group does not exist")
		}
		last = append(last, s[0].State().Meta().Last)
		switch w, err := s.work(ctx, groups[at]); {
		case err != nil:
			return err
		case w.InFlight > 0:
			return fmt.Errorf("%d messages are in flight: a handler has not returned, or a receipt was not settled",
				w.InFlight)
		case w.Ready:
			return errors.New("messages are ready, and no consumer takes them")
		case w.Behind:
			return errors.New("dead letters are on their way to their dead-letter queue, or back")
		}
		return nil
	})
	return last, err
}
