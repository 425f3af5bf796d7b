package queue

import (
	"unsafe"

	"github.com/tierq/tierq/queue/store"
)

// ReferenceOptions say when a state machine stores a reference to a body in the Raft log, and not the body. The choice
// is local to a host. Apply may therefore never depend on a value's stored form or length.
type ReferenceOptions struct {
	// Replica is the replica whose log has the entries that are applied.
	Replica ReplicaID
	// MinBodyBytes is the size from which a body may stay in the log.
	MinBodyBytes int
	// Allowed is asked once for each command with such a body. It must not block.
	Allowed func() bool
}

// A read of one body reads its whole command from the log. A body therefore stays in a command above
// maxSharedCommandBytes only if the body is at least one in maxSharedBodies of the command.
const (
	maxSharedCommandBytes = 2 << 20
	maxSharedBodies       = 8
)

// referenceChoice is the result of ReferenceOptions.Allowed for one command.
type referenceChoice struct{ asked, allowed bool }

// setReference writes a message in place without its body, and reports whether it did. e.head must be the message's
// head. A parked message is always written whole, because it is expected to stay for long.
func (e *enqueuer) setReference(key []byte, m *Message) bool {
	o := e.s.opts.References
	if o == nil || key[0] != kindMessage || len(m.Body) < max(o.MinBodyBytes, 1) ||
		len(e.command) > max(maxSharedCommandBytes, maxSharedBodies*len(m.Body)) {
		return false
	}
	if !e.refer.asked {
		e.refer = referenceChoice{asked: true, allowed: o.Allowed()}
	}
	offset, inCommand := offsetIn(e.command, m.Body)
	if !e.refer.allowed || !inCommand {
		return false
	}
	upToBody := putUpToBody(e.head, m)
	e.head = upToBody[:len(e.head)] // This keeps the buffer if it has grown.
	ref := store.Reference{Replica: uint64(o.Replica), Index: uint64(e.index), Offset: offset, Body: m.Body}
	return e.b.SetReference(key, upToBody, ref)
}

// offsetIn returns where a slice begins inside another one, and false if it lies elsewhere. A schedule's run, for
// example, has its body from the store.
func offsetIn(whole, part []byte) (offset int, inside bool) {
	at := uintptr(unsafe.Pointer(unsafe.SliceData(part))) - uintptr(unsafe.Pointer(unsafe.SliceData(whole)))
	return int(at), at < uintptr(len(whole)) && len(part) <= len(whole)-int(at)
}
