package movetask

import (
	"context"
	"sync"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/fleet"
)

// reportEvery is how often the progress of all tasks goes to the catalog, in one command.
const reportEvery = time.Second

// driver keeps one run for each active task while this host leads the catalog. Without tasks and holds it has no
// timer.
type driver struct {
	Options
	runs     map[uint64]*run        // by source queue
	redrives map[[2]uint64]*redrive // by queue and id
	// messageMoves has the function that stops each run, by queue and id. The runs share slots.
	messageMoves map[[2]uint64]context.CancelFunc
	slots        chan struct{}

	led      bool // this host led the catalog at the last look
	renewals renewals
	running  sync.WaitGroup
}

func (d *driver) drive(ctx context.Context) {
	defer d.running.Wait()
	var report <-chan time.Time
	for ctx.Err() == nil {
		changed := d.Member.Changed()
		if d.follow(ctx); report == nil && len(d.runs)+len(d.redrives)+len(d.renewals) > 0 {
			report = time.After(reportEvery)
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-report:
			d.report(ctx)
			d.reportRedrives(ctx)
			d.endLapsedHolds(ctx)
			report = nil
		}
	}
}

// follow begins and ends runs until they match the catalog.
func (d *driver) follow(ctx context.Context) {
	v, leads := d.Member.View(), d.Member.LeadsCatalog()
	var active []catalog.Task
	var holds map[uint64]catalog.Hold
	if leads {
		active, holds = v.ActiveTasks(), v.Holds()
	}
	d.renewals = d.renewals.after(holds, time.Now())
	wanted := make(map[uint64]*run, len(active))
	for _, task := range active {
		r := d.runs[task.SourceID]
		if r == nil || r.task.ID != task.ID {
			r = d.begin(ctx, v, task)
		}
		if task.State == catalog.TaskCancelling {
			r.cancel()
		}
		wanted[task.SourceID] = r
	}
	for source, r := range d.runs {
		if wanted[source] != r {
			r.stop()
		}
	}
	d.runs, d.led = wanted, leads
	d.followRedrives(ctx, v)
	d.followMessageMoves(ctx, v)
}

// begin starts a run. A task that was there before this host led may have had another driver.
func (d *driver) begin(ctx context.Context, v *catalog.View, task catalog.Task) *run {
	source, _ := v.QueueByID(task.SourceID)
	r := newRun(d.Options, source, task, !d.led)
	ctx, r.stop = context.WithCancel(fleet.AsOwner(ctx, v, source))
	d.running.Go(func() { r.run(ctx) })
	return r
}

// report writes the progress that the catalog does not have yet. The next report makes up for one that fails.
func (d *driver) report(ctx context.Context) {
	v := d.Member.View()
	var reports []catalog.TaskProgress
	for source, r := range d.runs {
		if have, p := v.Tasks(source), *r.progress.Load(); len(have) > 0 && p.Moved > have[0].Moved {
			reports = append(reports, p)
		}
	}
	if len(reports) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, reportEvery)
	defer cancel()
	_, _ = d.Member.Change(ctx, &catalog.ReportTasks{Reports: reports})
}

// followRedrives is follow for redrives.
func (d *driver) followRedrives(ctx context.Context, v *catalog.View) {
	var active []catalog.Redrive
	if d.led {
		active = v.ActiveRedrives()
	}
	wanted := make(map[[2]uint64]*redrive, len(active))
	for _, record := range active {
		key := [2]uint64{record.QueueID, record.ID}
		r := d.redrives[key]
		if r == nil {
			source, _ := v.QueueByID(record.QueueID)
			own, stop := context.WithCancel(fleet.AsOwner(ctx, v, source))
			r = newRedrive(d.Options, source, record)
			r.stop = stop
			d.running.Go(func() { r.run(own) })
		}
		if wanted[key] = r; record.State == catalog.TaskCancelling {
			r.cancel()
		}
	}
	for key, r := range d.redrives {
		if wanted[key] != r {
			r.stop()
		}
	}
	d.redrives = wanted
}

// reportRedrives is report for redrives.
func (d *driver) reportRedrives(ctx context.Context) {
	v := d.Member.View()
	var reports []catalog.RedriveProgress
	for _, r := range d.redrives {
		p := *r.progress.Load()
		if have, ok := v.Redrive(p.QueueID, p.ID); ok && have.RedriveProgress != p {
			reports = append(reports, p)
		}
	}
	if len(reports) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, reportEvery)
	defer cancel()
	_, _ = d.Member.Change(ctx, &catalog.ReportRedrives{Reports: reports})
}

// followMessageMoves is follow for message moves, which write their own progress.
func (d *driver) followMessageMoves(ctx context.Context, v *catalog.View) {
	var active []catalog.MessageMove
	if d.led {
		active = v.ActiveMessageMoves()
	}
	wanted := make(map[[2]uint64]context.CancelFunc, len(active))
	for _, record := range active {
		key := [2]uint64{record.QueueID, record.ID}
		if wanted[key] = d.messageMoves[key]; wanted[key] == nil {
			source, _ := v.QueueByID(record.QueueID)
			own, stop := context.WithCancel(fleet.AsOwner(ctx, v, source))
			r := &messageMove{Options: d.Options, slots: d.slots, record: record, stale: true, source: source}
			wanted[key] = stop
			d.running.Go(func() { r.run(own) })
		}
	}
	for key, stop := range d.messageMoves {
		if wanted[key] == nil {
			stop()
		}
	}
	d.messageMoves = wanted
}
