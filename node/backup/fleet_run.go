package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// MaxKeep bounds how many backups Fleet.Run keeps.
const MaxKeep = 10_000

// ErrLatest is wrapped by the error of a Fleet.Run that has made its backup, but may not replace LatestLink.
var ErrLatest = errors.New("the link " + LatestLink + " is not moved")

// Recorder tells the fleet of a backup. A Client should be one, as *client.Client is.
type Recorder interface {
	RecordBackup(ctx context.Context, r *tierqv1.RecordBackupRequest) error
}

// RunResult is what Fleet.Run has done.
type RunResult struct {
	// Dir is the new backup. It is empty, and Manifest is nil, if no backup was made.
	Dir      string
	Manifest *Manifest
	// Removed are the directories of the pruned backups.
	Removed []string
}

// Run saves all tenants to a new directory below dir, on the base of the newest backup there. It verifies the backup,
// points LatestLink to it, removes the backups that earlier runs have made of this fleet except the newest keep, and
// records the backup in the fleet. f.Tenant and f.Base are ignored.
//
// A fleet without queues gets no backup, and loses none. With ErrLatest, the new backup is good but not recorded, so
// that the fleet's alert tells of the outdated link. An error without a new backup leaves all earlier ones.
func (f Fleet) Run(ctx context.Context, dir string, keep int, progress Progress) (_ RunResult, err error) {
	if err := checkSeries(dir, keep); err != nil {
		return RunResult{}, err
	}
	f.Tenant = ""
	defer func() { err = f.withRoomNeeded(ctx, dir, err) }()
	began := time.Now()
	st, err := f.status(ctx)
	if err != nil {
		return RunResult{}, err
	}
	lock, err := lockSeries(dir)
	if err != nil {
		return RunResult{}, err
	}
	defer lock.Close()
	s := series{dir: dir, fleet: st.FleetId, notef: f.notef}
	out, err := f.extend(ctx, s, keep, progress)
	if errors.Is(err, ErrNoQueues) {
		f.notef("the fleet has no queues, so nothing is saved and nothing is removed")
		return out, f.record(ctx, s.fleet, began)
	}
	if err == nil && out.Manifest.Doubt == "" {
		err = f.record(ctx, s.fleet, began)
	}
	return out, err
}

func checkSeries(dir string, keep int) error {
	if keep < 1 || keep > MaxKeep {
		return fmt.Errorf("keep: %d is not from 1 to %d", keep, MaxKeep)
	}
	if _, err := os.Lstat(filepath.Join(dir, ManifestFile)); err == nil {
		return fmt.Errorf("%s is a backup itself: name a directory for many backups", dir)
	}
	return nil
}

// extend adds a backup to a series, and prunes the series.
func (f Fleet) extend(ctx context.Context, s series, keep int, progress Progress) (RunResult, error) {
	earlier, err := s.members()
	if err != nil {
		return RunResult{}, err
	}
	s.removeUnfinished(earlier)
	name := s.nextName(earlier, time.Now())
	work := s.path(name + tempSuffix)
	f.Base = s.base(earlier)
	m, err := f.saveVerified(ctx, work, progress)
	if f.Base != "" && (IsCorrupt(err) || errors.Is(err, ErrBase)) {
		f.notef("warning: the backup is taken again without the base %s: %v", f.Base, err)
		f.Base = ""
		m, err = f.saveVerified(ctx, work, progress)
	}
	if err != nil {
		return RunResult{}, err
	}
	if m.Fleet != s.fleet {
		return RunResult{}, errors.Join(fmt.Errorf("hosts of the fleets %s and %s have answered: name the hosts of "+
			"one fleet", s.fleet, m.Fleet), removeBackup(work))
	}
	if err := os.Rename(work, s.path(name)); err != nil {
		return RunResult{}, err
	}
	out := RunResult{Dir: s.path(name), Manifest: m}
	if err := syncDir(s.dir); err != nil {
		return out, err
	}
	blocked := s.checkLatest()
	if blocked == nil {
		if err := s.moveLatest(name); err != nil {
			return out, fmt.Errorf("%w: use a file system with symbolic links", err)
		}
	}
	out.Removed = s.prune(earlier, keep-1)
	return out, blocked
}

// saveVerified leaves a backup that it has read back, or nothing.
func (f Fleet) saveVerified(ctx context.Context, dir string, progress Progress) (*Manifest, error) {
	m, err := f.SaveAll(ctx, dir, progress)
	if err == nil {
		_, err = verify(ctx, dir, nil)
	}
	if err != nil {
		_ = removeBackup(dir) // The next run tries again, and tells of a failure.
	}
	return m, err
}

// SaveAndRecord is SaveAll. If f.Tenant is empty, it also verifies the backup, and records it in the fleet. A manifest
// beside an error says that the backup was written.
func (f Fleet) SaveAndRecord(ctx context.Context, dir string, progress Progress) (*Manifest, error) {
	began := time.Now()
	m, err := f.SaveAll(ctx, dir, progress)
	if err != nil {
		return nil, f.withRoomNeeded(ctx, dir, err)
	}
	if f.Tenant != "" || m.Doubt != "" {
		return m, nil
	}
	if _, err := verify(ctx, dir, nil); err != nil {
		return m, err
	}
	return m, f.record(ctx, m.Fleet, began)
}

// recordTimeout bounds the recording of a backup, and outlasts an election.
const recordTimeout = 15 * time.Second

// record fails only if ctx has ended. Any other failure is a warning, because the backup is good. If such failures
// last, the fleet's alert fires.
func (f Fleet) record(ctx context.Context, fleet string, began time.Time) error {
	err := f.As(ctx, "", func(c Client) error {
		r, ok := c.(Recorder)
		if !ok {
			return errors.New("the client has no method RecordBackup")
		}
		ctx, cancel := context.WithTimeout(ctx, recordTimeout)
		defer cancel()
		age := uint64(time.Since(began).Milliseconds())
		return r.RecordBackup(ctx, &tierqv1.RecordBackupRequest{FleetId: fleet, AgeMs: age})
	})
	if err == nil || ctx.Err() != nil {
		return err
	}
	if code.Is(err, code.Malformed) { // The host does not know the call.
		err = errors.New("the host has an older version")
	}
	f.notef("warning: the backup is good, but the fleet has not recorded it, and may report it as overdue: %v", err)
	return nil
}
