package client

import "sync"

// openPublishes lists the publishes that are not answered yet. A map would cost a tenth of an asynchronous publish.
// Safe for concurrent use; its lock is below every other lock.
type openPublishes struct {
	mu    sync.Mutex
	first *publish
}

func (o *openPublishes) add(p *publish) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if p.next, o.first = o.first, p; p.next != nil {
		p.next.previous = p
	}
}

// remove takes a publish that was added.
func (o *openPublishes) remove(p *publish) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if p.previous != nil {
		p.previous.next = p.next
	} else {
		o.first = p.next
	}
	if p.next != nil {
		p.next.previous = p.previous
	}
	p.previous, p.next = nil, nil
}

func (o *openPublishes) all() (list []*publish) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for p := o.first; p != nil; p = p.next {
		list = append(list, p)
	}
	return list
}
