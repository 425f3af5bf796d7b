package swarm_test

import (
	"bytes"
	"errors"
	"fmt"
	"log"
	"maps"
	"slices"

	"github.com/tierq/tierq/swarm"
)

// keySpace stands for a replica's keys. The first byte of a key is its kind, which decides the bucket.
type keySpace map[string]string

func (s keySpace) each(yield func(key, value []byte) error) error {
	for _, key := range slices.Sorted(maps.Keys(s)) {
		if err := yield([]byte(key), []byte(s[key])); err != nil {
			return err
		}
	}
	return nil
}

func (s keySpace) put(key, value []byte) error {
	s[string(key)] = string(value)
	return nil
}

func (s keySpace) digest() (root [32]byte, buckets []swarm.Bucket) {
	summary, buckets, err := swarm.Digest(s.each)
	if err != nil {
		log.Fatal(err)
	}
	return summary.Root, buckets
}

// A stream copies a key space, and digests then show where the copy differs.
func Example() {
	source, replica := keySpace{"a1": "books", "a2": "pens", "b1": "ink"}, keySpace{}
	var stream bytes.Buffer
	if _, err := swarm.Write(&stream, swarm.Header{Shard: 2, Index: 7}, source.each); err != nil {
		log.Fatal(err)
	}
	anyHeader := func(swarm.Header) error { return nil }
	if _, err := swarm.Read(bytes.NewReader(stream.Bytes()), anyHeader, replica.put); err != nil {
		log.Fatal(err)
	}
	wantRoot, want := source.digest()
	root, _ := replica.digest()
	fmt.Println("equal:", root == wantRoot)

	replica["b1"] = "oil"
	_, buckets := replica.digest()
	for i, b := range buckets {
		fmt.Printf("bucket %c equal: %t\n", b.Kind, b == want[i])
	}

	damaged := bytes.Replace(stream.Bytes(), []byte("pens"), []byte("pins"), 1)
	_, err := swarm.Read(bytes.NewReader(damaged), anyHeader, keySpace{}.put)
	fmt.Println("damage is found:", errors.Is(err, swarm.ErrCorrupt))
	// Output:
	// equal: true
	// bucket a equal: true
	// bucket b equal: false
	// damage is found: true
}
