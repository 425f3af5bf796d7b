package catalog

import "github.com/tierq/tierq/queue/code"

// UnlessRevoked applies a *CreateAccessToken, a *CreateJoinToken or a *PutTenant only if View.Revocations is still
// Seen, and is otherwise refused with MutationFenced. A proposal that has waited on a stalled host can be committed
// long after its repetition has been answered. Without this fence it would bring back a token that was revoked or used
// meanwhile, or a deleted tenant. The command needs LevelMessageMoves.
type UnlessRevoked struct {
	Seen    uint64
	Command Command
}

func (*UnlessRevoked) tag() uint8 { return tagUnlessRevoked }

func (c *UnlessRevoked) encode(e *encoder) {
	e.u64(c.Seen)
	e.u8(c.Command.tag())
	c.Command.encode(e)
}

func (d *decoder) unlessRevoked() *UnlessRevoked {
	c := &UnlessRevoked{Seen: d.u64()}
	if tag := d.u8(); tag == tagCreateAccessToken || tag == tagCreateJoinToken || tag == tagPutTenant {
		c.Command = d.command(tag)
	} else {
		d.err = errMalformed
	}
	return c
}

func (s *State) unlessRevoked(c *UnlessRevoked, r *Result) (bool, *refusal) {
	switch {
	case !s.d.reached(LevelMessageMoves):
		return false, refuse(code.InvalidArgument, "fenced creations need a catalog of level %d", LevelMessageMoves)
	case c.Seen != s.d.revocations:
		return false, refuse(code.MutationFenced, "a token or a tenant was removed meanwhile: repeat the call")
	}
	return s.apply(c.Command, r)
}

// countRevocation notes that a token or a tenant is gone.
func (d *data) countRevocation() {
	if d.reached(LevelMessageMoves) {
		d.revocations++
	}
}

// Revocations counts the tokens that were revoked, the tenants that were deleted and the hosts that have joined, from
// LevelMessageMoves on. A join counts because it may use up a join token.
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
