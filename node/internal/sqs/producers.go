package sqs

import (
	"math/rand/v2"
	"sync"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// maxIdleProducers bounds the producers that a host keeps between sends.
const maxIdleProducers = 1024

// producer numbers one publish at a time, so that the front can repeat the publish after an unknown outcome. Each
// publish has an epoch of its own: it needs no earlier seq in its partition, and a late proposal of an earlier one is
// refused.
//
// A dedup id instead of a producer id would cost two more keys for each message. A new producer id for each send would
// evict other producers' records.
type producer struct {
	id, epoch, seq uint64
}

// number gives a request the producer's next epoch and seqs.
func (p *producer) number(m *tierqv1.PublishRequest) {
	p.epoch++
	m.ProducerId, m.ProducerEpoch, m.Low = p.id, p.epoch, p.seq+1
	for _, one := range m.Messages {
		p.seq++
		one.Seq = p.seq
	}
}

// producers lends producers. A partition remembers each id for a day, so a host uses only as many ids as it has sends
// at once. The zero value is ready to use. Safe for concurrent use.
type producers struct {
	mu   sync.Mutex
	idle []*producer
}

func (ps *producers) take() *producer {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	n := len(ps.idle)
	if n == 0 {
		return &producer{id: max(rand.Uint64(), 1)}
	}
	p := ps.idle[n-1]
	ps.idle = ps.idle[:n-1]
	return p
}

func (ps *producers) put(p *producer) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if len(ps.idle) < maxIdleProducers {
		ps.idle = append(ps.idle, p)
	}
}
