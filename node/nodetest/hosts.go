package nodetest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/node"
	"github.com/tierq/tierq/node/internal/testseam"
)

// lowSpaceBytes replaces a server's 1 GiB, so that a test can publish on a nearly full disk.
const lowSpaceBytes = 4 << 20

// planHosts lists the fleet, on free ports that stay the fleet's while a host is stopped.
func (f *Fleet) planHosts(replicated bool) error {
	roles := []node.Role{node.RoleFull}
	if replicated {
		roles = append(roles, node.RoleFull, node.RoleWitness)
	}
	for i, role := range roles {
		ports, err := node.FreePorts(3)
		if err != nil {
			return err
		}
		f.ports = append(f.ports, ports...)
		at := func(n int) string { return fmt.Sprintf("127.0.0.1:%d", ports[n]) }
		h := node.HostConfig{ID: uint64(i + 1), Role: role, Raft: at(0), Peer: at(1)}
		if role == node.RoleFull {
			h.API = at(2)
		}
		f.specs = append(f.specs, h)
	}
	return nil
}

func (f *Fleet) freePorts() {
	for _, port := range f.ports {
		freeport.Put(port)
	}
}

func (f *Fleet) single() bool { return len(f.specs) == 1 }

func (f *Fleet) config(id uint64) node.Config {
	return node.Config{
		Host: id, Hosts: slices.Clone(f.specs), Single: f.single(), Data: filepath.Join(f.dir, fmt.Sprint("host-", id)),
		Admin: "off", LowSpaceBytes: lowSpaceBytes, MaxLogBytes: 64 << 20,
		Cold: node.ColdConfig{Above: catalog.MaxReplicasPerHost}, // Advance and WaitIdle ask running partitions.
	}
}

// adjust shortens the election that each start and each new queue waits for. Three hosts on a busy machine need more
// patience than a host alone, which cannot lose an election.
func (f *Fleet) adjust(c *host.Config) {
	c.Ahead, c.NoReserve = f.moved, true
	c.RTT, c.ElectionTicks, c.HeartbeatTicks = 20*time.Millisecond, 10, 2
	if f.single() {
		c.RTT, c.ElectionTicks, c.HeartbeatTicks = 5*time.Millisecond, 5, 1
	}
}

// Stop stops a host as SIGTERM does: the host hands its homes and leaders over first. Its data stays for Start.
func (f *Fleet) Stop(id uint64) {
	if f.t != nil {
		f.t.Helper()
	}
	f.must(fmt.Sprintf("Stop(%d)", id), f.end(id, func(h *testseam.Host) error { return h.Stop() }))
}

// Kill stops a host without a hand-over, so the others must elect leaders and replace homes, and leases that were not
// recorded are lost. The host still closes its files: Kill is no power cut.
func (f *Fleet) Kill(id uint64) {
	if f.t != nil {
		f.t.Helper()
	}
	f.must(fmt.Sprintf("Kill(%d)", id), f.end(id, func(h *testseam.Host) error { return h.Kill() }))
}

// Start starts a stopped host again, with its data, its addresses and the moved clock. If the fleet then has a quorum,
// Start returns when all running hosts are part of the fleet.
func (f *Fleet) Start(id uint64) {
	if f.t != nil {
		f.t.Helper()
	}
	f.must(fmt.Sprintf("Start(%d)", id), f.change(func() error {
		if err := f.checkID(id); err != nil {
			return err
		}
		if f.running()[id] != nil {
			return errors.New("the host runs already")
		}
		defer f.Client.Reconnect()
		return f.start(id)
	}))
}

func (f *Fleet) checkID(id uint64) error {
	switch {
	case f.single() && id != 1:
		return errors.New("no such host: a single host has the id 1")
	case id < 1 || id > uint64(len(f.specs)):
		return errors.New("no such host: use 1 or 2 for a full host, or 3 for the witness")
	}
	return nil
}

func (f *Fleet) start(ids ...uint64) error {
	for _, id := range ids {
		h, err := testseam.Open(f.config(id), f.log, f.adjust)
		if err != nil {
			return fmt.Errorf("start host %d: %w", id, err)
		}
		f.mu.Lock()
		f.hosts[id] = h
		f.mu.Unlock()
	}
	if !f.hasQuorum() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for id, h := range f.running() {
		if err := h.Raft.AwaitReady(ctx); err != nil {
			return fmt.Errorf("host %d is not ready after %v: %w", id, patience, err)
		}
	}
	return f.await(f.clocksCompared)
}

// clocksCompared is the condition for Advance to take effect: nothing comes due by a clock that was not compared yet.
func (f *Fleet) clocksCompared(context.Context) error {
	for id, h := range f.running() {
		if _, err := h.Raft.Clock().Compared(); err != nil {
			h.Raft.Peers().ReportSoon()
			return fmt.Errorf("host %d: %w", id, err)
		}
	}
	return nil
}

func (f *Fleet) end(id uint64, how func(*testseam.Host) error) error {
	return f.change(func() error {
		if err := f.checkID(id); err != nil {
			return err
		}
		f.mu.Lock()
		h := f.hosts[id]
		delete(f.hosts, id)
		f.mu.Unlock()
		if h == nil {
			return errors.New("the host is stopped already")
		}
		return how(h)
	})
}

func (f *Fleet) killAll() error {
	f.mu.Lock()
	hosts := f.hosts
	f.hosts = nil
	f.mu.Unlock()
	errs := make([]error, len(f.specs))
	var wg sync.WaitGroup
	for id, h := range hosts {
		wg.Go(func() { errs[id-1] = h.Kill() })
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (f *Fleet) running() map[uint64]*testseam.Host {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.hosts)
}

func (f *Fleet) hasQuorum() bool { return len(f.running()) > len(f.specs)/2 }
