package main

import "math/rand/v2"

// poolBytes is far more than any store's compression looks back.
const poolBytes = 64 << 20

// bodies hands out slices of a random pool. The pool is never written again, so a client may keep a slice. One
// goroutine at a time may use a bodies; a copy of it is another source over the same pool.
type bodies struct {
	pool    []byte
	at, lap int
}

func newBodies(size int) bodies {
	pool := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(pool) // never fails
	return bodies{pool: pool}
}

// next returns the next size bytes. Each lap over the pool begins one byte later, so a body repeats only after size
// laps.
func (b *bodies) next(size int) []byte {
	if b.at+size > len(b.pool) {
		b.lap++
		b.at = b.lap % size
	}
	b.at += size
	return b.pool[b.at-size : b.at : b.at]
}
