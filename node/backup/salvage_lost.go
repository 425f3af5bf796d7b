package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
)

// This file has what a forced recovery does about the partitions that its host lacks.

// borrow takes such partitions from the data directories of other full hosts, each from the newest copy.
func (p *Plan) borrow(others []string) error {
	lacking := map[uint64]*PlanShard{}
	for i := range p.Shards {
		if s := &p.Shards[i]; s.NoCopy() {
			lacking[s.Shard] = s
		}
	}
	for _, dir := range others {
		if len(lacking) == 0 || !p.salvage.IsOtherFullHost(dir) {
			continue
		}
		other, err := host.OpenSalvage(dir)
		if err != nil {
			return fmt.Errorf("%s: %w; name its wal folder to use only the log", dir, err)
		}
		p.others = append(p.others, other)
		for _, t := range p.tenants {
			shards, err := other.Shards(t.Name)
			if err != nil {
				return fmt.Errorf("%s: %w", dir, err)
			}
			for _, sh := range shards {
				if s := lacking[sh.Shard]; s != nil && s.prefers(sh) {
					sh.Queue = s.Queue
					s.SalvageShard, s.from = sh, other
				}
			}
		}
	}
	return nil
}

func (s *PlanShard) prefers(other host.SalvageShard) bool {
	if other.Replica == 0 || other.Unborn && s.Known > 0 {
		return false
	}
	return s.NoCopy() || other.LastTerm > s.LastTerm || other.LastTerm == s.LastTerm && other.Last > s.Last
}

// byQueue splits Shards by queue.
func (p *Plan) byQueue() (queues [][]PlanShard) {
	for rest := p.Shards; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].Queue.ID == rest[0].Queue.ID {
			n++
		}
		queues, rest = append(queues, rest[:n]), rest[n:]
	}
	return queues
}

// leaveOutOthersQueues marks the queues that lie wholly on other hosts. An empty copy would only take their names.
func (p *Plan) leaveOutOthersQueues() {
	for _, shards := range p.byQueue() {
		own := slices.ContainsFunc(shards, func(s PlanShard) bool {
			return !s.NoCopy() || slices.Contains(s.fullHosts(), p.salvage.HostID())
		})
		for i := range shards {
			shards[i].leftOut = !own
		}
	}
}

// LeftOut names the queues that Save leaves out, because all of their partitions were placed on other hosts.
func (p *Plan) LeftOut() (names []string) {
	for _, shards := range p.byQueue() {
		if shards[0].leftOut {
			names = append(names, p.nameOf(&shards[0]))
		}
	}
	return names
}

// fullHosts lists the hosts on which the partition's full replicas were placed.
func (s *PlanShard) fullHosts() (ids []uint64) {
	placement, _ := s.from.Catalog().Placement(s.Shard)
	for _, r := range placement.Seats() {
		if r.Birth != catalog.BirthWitness {
			ids = append(ids, r.HostID)
		}
	}
	return ids
}

func (s *PlanShard) lostWarning() string {
	why := "this host has no copy"
	if s.Damage != nil {
		why = fmt.Sprintf("this host's copy is damaged (%v)", s.Damage)
	}
	others := slices.DeleteFunc(s.fullHosts(), func(id uint64) bool { return id == s.from.HostID() })
	text := why + ", so the partition is recovered EMPTY, without messages and schedules"
	if len(others) == 0 {
		return text
	}
	return fmt.Sprintf("%s. If one of the hosts %v still has its disk, stop that host and name its data directory "+
		"with --other: a restore with --replace deletes its copy", text, others)
}

// saveLost saves as empty each partition of a queue that was not saved, with the groups of a saved partition.
func (p *Plan) saveLost(ctx context.Context, dir string, m *Manifest, q *Queue, shards []PlanShard) (err error) {
	lost := func(s PlanShard) bool { return q.Partitions[s.Partition].Shard == 0 }
	if !slices.ContainsFunc(shards, lost) {
		return nil
	}
	var groups host.SalvageGroups
	if i := slices.IndexFunc(shards, func(s PlanShard) bool { return !lost(s) && !s.Unborn }); i >= 0 {
		err = inWorkDir(dir, shards[i].Shard, func(work string) (err error) {
			groups, err = shards[i].from.Groups(shards[i].SalvageShard, work)
			return err
		})
	}
	for i := 0; i < len(shards) && err == nil; i++ {
		if s := &shards[i]; lost(*s) {
			file := m.fileOf(q, int(s.Partition))
			q.Partitions[s.Partition], err = p.saveStream(ctx, s, groups.StreamEmpty, dir, file, nil)
		}
	}
	return err
}

// inWorkDir gives use the name of a directory that does not exist, and removes that directory afterwards.
func inWorkDir(dir string, shard uint64, use func(work string) error) error {
	work := filepath.Join(dir, fmt.Sprint(workPrefix, shard, tempSuffix))
	if err := os.Mkdir(work, 0o700); err != nil { // fails if somebody has put a link there meanwhile
		return err
	}
	return errors.Join(use(filepath.Join(work, "state")), os.RemoveAll(work))
}
