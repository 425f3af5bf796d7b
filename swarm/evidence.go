package swarm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

// Evidence returns the newest evidence that a host of the shard keeps, without whole values; false if there is none.
// It fails only if nothing was found and a host could not be asked.
func (a *Auditor) Evidence(ctx context.Context, shard uint64) (Evidence, bool, error) {
	var newest *Evidence
	var errs []error
	for _, m := range a.host.Members(shard) {
		if m.Absent != "" {
			continue
		}
		answer, err := a.call(ctx, m.Host, request{Op: opLoadEvidence, Shard: shard}, callTimeout)
		if err != nil {
			errs = append(errs, fmt.Errorf("host %d: %w", m.Host, err))
		} else if e := answer.Evidence; e != nil && (newest == nil || newest.Report.before(e.Report)) {
			newest = e
		}
	}
	if newest == nil {
		return Evidence{}, false, errors.Join(errs...)
	}
	return *newest, true, nil
}

func (r Report) before(other Report) bool {
	return r.Index < other.Index || r.Index == other.Index && r.Began.Before(other.Began)
}

func (e Evidence) withoutValues() *Evidence {
	e.Differences = slices.Clone(e.Differences)
	for i := range e.Differences {
		d := &e.Differences[i]
		d.Sides = slices.Clone(d.Sides)
		for k := range d.Sides {
			d.Sides[k].Value = nil
		}
	}
	return &e
}

// saveEvidence leaves the whole values out if the disk has no room for them.
func (a *Auditor) saveEvidence(shard, replica uint64, e *Evidence) {
	save := func(e *Evidence) error {
		raw, err := json.Marshal(e)
		if err != nil {
			return err
		}
		return a.host.SaveEvidence(shard, replica, raw)
	}
	if !a.host.LowSpace() && save(e) == nil {
		return
	}
	if err := save(e.withoutValues()); err != nil {
		a.opts.OnError(fmt.Errorf("save the evidence of shard %d: %w", shard, err))
	}
}

func (a *Auditor) loadEvidence(shard uint64) (*Evidence, error) {
	raw, err := a.host.Evidence(shard)
	if err != nil || raw == nil {
		return nil, err
	}
	var e Evidence
	if err := json.Unmarshal(raw, &e); err != nil {
		return nil, fmt.Errorf("read the evidence of shard %d: %w", shard, err)
	}
	return e.withoutValues(), nil
}
