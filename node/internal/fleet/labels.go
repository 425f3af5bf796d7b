package fleet

import (
	"context"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue/code"
)

// SetLabels replaces all labels of a queue whose LabelsVersion is version. After nil, View has the change. After
// MUTATION_FENCED, which says that the version is stale, View has the newer labels. The other refusals are
// UNKNOWN_QUEUE, INVALID_ARGUMENT for labels beyond the bounds of one queue, and LIMIT_REACHED if the tenant or the
// fleet has no room, or a host is not upgraded yet.
func (m *Member) SetLabels(ctx context.Context, queueID, version uint64, labels map[string]string) error {
	set := catalog.NewLabelSet(labels)
	if err := set.Check(); err != nil {
		return err
	}
	_, err := m.ChangeAndSee(ctx, &catalog.SetLabels{QueueID: queueID, Version: version, Labels: set})
	return err
}

// ChangeAndSee is Change, and waits until View is as new as the catalog that answered.
func (m *Member) ChangeAndSee(ctx context.Context, c catalog.Command) (catalog.Result, error) {
	res, err := m.Change(ctx, c)
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	for {
		v, changed := m.Watch()
		if v.Version() >= res.Version {
			return res, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			if err == nil {
				err = code.Maybe(code.Unavailable, ctx.Err(), "this host has not seen the change yet: repeat the call")
			}
			return res, err
		}
	}
}

// Watch returns View, and a channel that is closed at the next change of the catalog.
func (m *Member) Watch() (*catalog.View, <-chan struct{}) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.catalog, m.news
}
