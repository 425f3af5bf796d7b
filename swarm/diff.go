package swarm

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	// maxDifferences bounds the keys of one diff, and so the nodes that are followed down.
	maxDifferences = 1000
	// maxValueBytes bounds the whole values that one replica adds to the evidence.
	maxValueBytes = 2 << 20
	// A page of a bucket ends after pageKeys keys or pageBytes of pairs.
	pageKeys  = BucketAddresses
	pageBytes = 8 << 20
	// diffTimeout bounds the search for keys, and then the fetch of their values, because a heal waits for both.
	diffTimeout = time.Minute
)

var (
	errEnough  = errors.New("the scan has enough") // ends a Scan, and is never returned
	errTooMany = fmt.Errorf("more than %d keys differ", maxDifferences)
)

// differ follows unequal roots down to the keys.
type differ struct {
	round *round
	sides []*seat
	keys  [][]byte
}

// diff returns what it has found also with an error.
func (d *differ) diff(ctx context.Context) ([]Difference, error) {
	searchErr := d.search(ctx)
	if len(d.keys) == 0 {
		return nil, searchErr
	}
	ctx, cancel := context.WithTimeout(ctx, diffTimeout)
	defer cancel()
	answers, err := d.askAll(ctx, request{Op: opValues, Keys: d.keys})
	out := make([]Difference, len(d.keys))
	for k, key := range d.keys {
		out[k] = Difference{Key: key, Name: d.round.a.opts.Schema.DescribeKey(key)}
		for i, answer := range answers {
			if k < len(answer.Sides) {
				side := answer.Sides[k]
				side.Replica, side.Host = d.sides[i].Replica, d.sides[i].Host
				out[k].Sides = append(out[k].Sides, side)
			}
		}
	}
	return out, errors.Join(searchErr, err)
}

func (d *differ) search(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, diffTimeout)
	defer cancel()
	nodes := []uint64{0}
	for level := 1; level < len(levelShifts); level++ {
		answers, err := d.askAll(ctx, request{Op: opNodes, Level: level, Nodes: nodes})
		if err != nil {
			return err
		}
		var sides []map[uint64]string
		for _, answer := range answers {
			sides = append(sides, answer.Nodes)
		}
		nodes = unequal(sides)
		nodes = nodes[:min(len(nodes), maxDifferences+1)] // each node has a differing key
	}
	var hidden error
	for _, bucket := range nodes {
		before := len(d.keys)
		for from := bucketStart(bucket); from != nil; {
			var err error
			if from, err = d.comparePage(ctx, bucket, from); err != nil {
				return err
			}
		}
		if len(d.keys) == before { // a key that is too short for its address sorts outside its bucket
			hidden = fmt.Errorf("a malformed key of kind %#02x differs", bucket>>56)
		}
	}
	return hidden
}

// comparePage compares a bucket's keys as far as the shortest page reaches. next is nil at the end of the bucket.
func (d *differ) comparePage(ctx context.Context, bucket uint64, from []byte) (next []byte, err error) {
	answers, err := d.askAll(ctx, request{Op: opPage, Bucket: bucket, From: from})
	if err != nil {
		return nil, err
	}
	sides := make([]map[string]string, len(answers))
	for i, answer := range answers {
		if answer.Next != nil && (next == nil || bytes.Compare(answer.Next, next) < 0) {
			next = answer.Next
		}
		sides[i] = make(map[string]string, len(answer.Page))
		for _, k := range answer.Page {
			sides[i][string(k.Key)] = k.Hash
		}
	}
	for _, key := range unequal(sides) {
		if next != nil && key >= string(next) {
			break
		}
		if len(d.keys) == maxDifferences {
			return nil, errTooMany
		}
		d.keys = append(d.keys, []byte(key))
	}
	return next, nil
}

func (d *differ) askAll(ctx context.Context, q request) ([]response, error) {
	answers, errs := make([]response, len(d.sides)), make([]error, len(d.sides))
	var all sync.WaitGroup
	for i, s := range d.sides {
		all.Go(func() {
			if answers[i], errs[i] = d.round.ask(ctx, s, q, diffTimeout); errs[i] != nil {
				errs[i] = fmt.Errorf("host %d: %w", s.Host, errs[i])
			}
		})
	}
	all.Wait()
	return answers, errors.Join(errs...)
}

// keyHash is a key with the hash of its value. Part of the format.
type keyHash struct {
	Key  []byte `json:"key"`
	Hash string `json:"hash"`
}

func valueHash(value []byte) string {
	sum := sha256.Sum256(value)
	return hex.EncodeToString(sum[:8])
}

// scanUntil is Scan for a yield that may return errEnough.
func scanUntil(s Snapshot, from []byte, yield func(key, value []byte) error) error {
	if err := s.Scan(from, yield); !errors.Is(err, errEnough) {
		return err
	}
	return nil
}

// page lists keys of a bucket. next is the first key that is left out, or nil at the end of the bucket.
func (p *proof) page(bucket uint64, from []byte) (list []keyHash, next []byte, err error) {
	size := 0
	err = p.paced(p.ctx, 0, func(pace Pace) error {
		return scanUntil(p.snapshot, from, func(key, value []byte) error {
			if len(key) == 0 || bucketID(bucketOf(key)) != bucket {
				return errEnough
			}
			if len(list) == pageKeys || size >= pageBytes {
				next = bytes.Clone(key)
				return errEnough
			}
			list = append(list, keyHash{bytes.Clone(key), valueHash(value)})
			size += len(key) + len(value)
			return pace(len(key) + len(value))
		})
	})
	return list, next, err
}

// values describes what the replica holds under each key.
func (p *proof) values(keys [][]byte) ([]Side, error) {
	sides, room := make([]Side, len(keys)), maxValueBytes
	return sides, p.paced(p.ctx, 0, func(pace Pace) error {
		for i, want := range keys {
			side := &sides[i]
			side.Missing = true
			err := scanUntil(p.snapshot, want, func(key, value []byte) error {
				if !bytes.Equal(key, want) {
					return errEnough
				}
				text := p.a.opts.Schema.DescribeValue(key, value)
				*side = Side{Text: text, Hash: valueHash(value), SizeBytes: len(value)}
				if len(value) <= room {
					side.Value, room = bytes.Clone(value), room-len(value)
				}
				return errEnough
			})
			if err = errors.Join(err, pace(side.SizeBytes)); err != nil {
				return err
			}
		}
		return nil
	})
}
