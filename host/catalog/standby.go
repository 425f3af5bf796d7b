package catalog

import "github.com/tierq/tierq/queue/code"

// LevelStandby is the level at which a full host can be a standby.
const LevelStandby = LevelMessageMoves

// SetStandby marks a full host as a standby, or removes the mark. A standby holds replicas and votes, but leads and
// delivers only while no other replica can. The same again is OK. The command needs LevelStandby.
type SetStandby struct {
	HostID  uint64
	Standby bool
}

func (*SetStandby) tag() uint8 { return tagSetStandby }

func (c *SetStandby) encode(e *encoder) {
	e.u64(c.HostID)
	e.bool(c.Standby)
}

func (s *State) setStandby(c *SetStandby, r *Result) (bool, *refusal) {
	h, known := s.d.hosts[c.HostID]
	r.Host = h
	switch {
	case !s.d.reached(LevelStandby):
		return false, refuse(code.InvalidArgument, "standby hosts need a catalog of level %d", LevelStandby)
	case !known:
		return false, unknownHost(c.HostID)
	case s.d.standby(h.ID) == c.Standby:
		return false, nil
	case !c.Standby:
		delete(s.d.standbys, h.ID)
	case h.Role != HostFull:
		return false, refuse(code.InvalidArgument,
			"host %d is a witness, which stores no messages: name a full host", h.ID)
	case !s.d.hasRegularHost(h.ID):
		return false, refuse(code.InvalidArgument, "host %d is the last active full host that is not a standby: add "+
			"a host, or remove the mark of another standby first", h.ID)
	default:
		s.d.standbys[h.ID] = true
	}
	s.d.classifyAll()
	return true, nil
}

// hasRegularHost reports whether an active full host other than the given one is not a standby.
func (d *data) hasRegularHost(but uint64) bool {
	for id, h := range d.hosts {
		if id != but && h.Role == HostFull && d.hostStates[id] == HostActive && !d.standby(id) {
			return true
		}
	}
	return false
}

func (d *data) standby(hostID uint64) bool { return d.standbys[hostID] }

// Standby reports whether a host is marked as a standby.
func (v *View) Standby(hostID uint64) bool { return v.d.standby(hostID) }

// HasStandby reports whether any host is marked as a standby.
func (v *View) HasStandby() bool { return len(v.d.standbys) > 0 }
