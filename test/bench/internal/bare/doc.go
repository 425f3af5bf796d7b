// Package bare shows what this machine allows. Its hosts do only what no replicated queue can avoid, with the least
// protocol, so they check nothing and store nothing that could be read again.
//
//   - The floor passes bytes to two other processes, and confirms when two of the three have done an fdatasync. All
//     queues of a host share one stream.
//   - The engine adds dragonboat, TierQ's log and transport, and a state machine without state. Each queue is a shard.
//
// Host q mod 3 serves queue q. A host batches as TierQ does, and holds small batches for a beat while it has a crowd.
//
// A frame has two bytes for the length of its body (little endian), one for its kind, one for its queue, and the body.
package bare

import "encoding/binary"

// Hosts is the size of a fleet.
const Hosts = 3

// MaxBodyBytes is the largest body whose frame fits a buffer of 64 KiB.
const MaxBodyBytes = 64<<10 - headBytes

// The kinds of frames.
const (
	kindOpen      = 'O' // to a host: begin anew with as many queues as the queue byte says; confirmed once
	kindPublish   = 'P' // to a host, and from there to the queue's consumer
	kindAck       = 'A' // to a host, which replicates it
	kindSubscribe = 'S' // to a host
	kindConfirm   = 'C' // from a host: the body has the number of confirmed frames, in two bytes
)

const headBytes = 4

var le = binary.LittleEndian

// frame is one whole frame.
type frame []byte

func (f frame) kind() byte   { return f[2] }
func (f frame) queue() byte  { return f[3] }
func (f frame) body() []byte { return f[headBytes:] }

func frameSize(head []byte) int { return headBytes + int(le.Uint16(head)) }

func appendFrame(to []byte, kind, queue byte, body []byte) []byte {
	return append(append(le.AppendUint16(to, uint16(len(body))), kind, queue), body...)
}

// peekFrame returns the next frame, which is valid until r moves on.
func peekFrame(r interface{ Peek(int) ([]byte, error) }) (frame, error) {
	head, err := r.Peek(headBytes)
	if err != nil {
		return nil, err
	}
	return r.Peek(frameSize(head))
}
