package catalog

import "github.com/tierq/tierq/queue/code"

// UnlessRevoked applies a command only if View.Revocations is still Seen, and is otherwise refused with MutationFenced.
// A proposal that has waited on a stalled host can be committed long after its repetition has been answered. Without
// this fence it would bring back what was revoked meanwhile: a token, a tenant, or the drain of a host.
//
// Fenceable says which commands it takes. It needs LevelMessageMoves.
type UnlessRevoked struct {
	Seen    uint64
	Command Command
}

// Fenceable says whether an UnlessRevoked takes a command. None of them has a version that outlasts its revocation.
func Fenceable(c Command) bool { return creates(c.tag()) || marksHost(c.tag()) }

func creates(tag uint8) bool {
	return tag == tagCreateAccessToken || tag == tagCreateJoinToken || tag == tagPutTenant
}

// marksHost says whether a command replaces an operator's earlier decision about a host, and so revokes it.
func marksHost(tag uint8) bool {
	return tag == tagDrainHost || tag == tagPauseRepair || tag == tagSetStandby
}

func (*UnlessRevoked) tag() uint8 { return tagUnlessRevoked }

func (c *UnlessRevoked) encode(e *encoder) {
	e.u64(c.Seen)
	e.u8(c.Command.tag())
	c.Command.encode(e)
}

func (d *decoder) unlessRevoked() *UnlessRevoked {
	c := &UnlessRevoked{Seen: d.u64()}
	if tag := d.u8(); creates(tag) || marksHost(tag) {
		c.Command = d.command(tag)
	} else {
		d.err = errMalformed
	}
	return c
}

func (s *State) unlessRevoked(c *UnlessRevoked, r *Result) (bool, *refusal) {
	switch {
	case !s.d.reached(LevelMessageMoves):
		return false, refuse(code.InvalidArgument, "fenced commands need a catalog of level %d", LevelMessageMoves)
	case c.Seen != s.d.revocations:
		return false, refuse(code.MutationFenced, "something was revoked meanwhile: repeat the call")
	}
	changed, refused := s.apply(c.Command, r)
	if changed && marksHost(c.Command.tag()) {
		s.d.countRevocation()
	}
	return changed, refused
}

// countRevocation notes that a token or a tenant is gone, or that a decision about a host was replaced.
func (d *data) countRevocation() {
	if d.reached(LevelMessageMoves) {
		d.revocations++
	}
}

// Revocations counts the tokens that were revoked, the tenants that were deleted, the hosts that have joined, and the
// changes of a host's drain, pause of repair or standby mark, from LevelMessageMoves on. A join counts because it may
// use up a join token.
func (v *View) Revocations() uint64 { return v.d.revocations }

// encodedRevocations is the section of that count; nil while it is 0.
func (d *data) encodedRevocations() []byte {
	if d.revocations == 0 {
		return nil
	}
	e := &encoder{}
	e.u64(d.revocations)
	return e.b
}
