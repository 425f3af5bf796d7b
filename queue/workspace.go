package queue

import "sync"

// workspace is the memory of one Apply. Nothing of it is reachable from the state or from a result, and it is zero
// whenever an Apply begins, so its reuse cannot make replicas differ.
type workspace struct {
	tx       tx
	counts   [1]bucketCount
	messages []Message
}

var workspaces = sync.Pool{New: func() any { return new(workspace) }}

// decode is DecodeCommand with the workspace's messages. A command with more messages makes room for the next one.
func (w *workspace) decode(cmd []byte) (Command, error) {
	c, err := decodeCommand(cmd, w.messages[:cap(w.messages)])
	n := 0
	if e, ok := c.(*Enqueue); ok {
		for i := range e.Publishes {
			n += len(e.Publishes[i].Messages)
		}
	}
	if n > cap(w.messages) || err != nil {
		w.messages = make([]Message, 0, n+n/4)
	}
	w.messages = w.messages[:n]
	return c, err
}

// free lets go of the command and of all that its apply has read.
func (w *workspace) free() {
	clear(w.messages)
	*w = workspace{messages: w.messages}
	workspaces.Put(w)
}
