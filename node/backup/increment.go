package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/swarm"
)

// increment saves one partition on top of a base.
type increment struct {
	at     stem
	linked []pack  // with the pairs that are live in the base
	reuses []reuse // by linked pack
	added  []pack
	// header and summary are those of the host's stream.
	header  swarm.Header
	summary swarm.Summary
}

// reuse is a pack of the base with the pairs that are still live.
type reuse struct {
	pack
	liveBytes uint64
}

// write is writeStream for a partition that the base has: only the pairs that old lacks are written. An error leaves
// no file behind. After a *baseError, writeStream may still succeed.
func (b *base) write(
	ctx context.Context, old *Partition, at stem, meter func(uint64), source func(io.Writer) error,
) (out Partition, err error) {
	inc := &increment{at: at}
	defer func() {
		if err != nil {
			err = errors.Join(err, inc.abandon())
		}
	}()
	if inc.linked, err = b.link(old, at); err != nil {
		return out, &baseError{err}
	}
	fresh, err := writeStream(at.dir(), at.name(streamSuffix), nil, func(w io.Writer) error {
		return pipe(source, func(r io.Reader) error { return inc.subtract(ctx, &counted{r: r, meter: meter}, w) })
	})
	if err != nil {
		return out, err
	}
	if fresh.Keys == inc.summary.Keys { // the base had nothing in common, so this is the whole stream
		return fresh, at.removePacks(inc.linked)
	}
	return inc.finish(ctx, &fresh)
}

// pipe hands what source writes to read, and returns the error of the side that failed first.
func pipe(source func(io.Writer) error, read func(io.Reader) error) (err error) {
	r, w := io.Pipe()
	var first sync.Once
	var writer sync.WaitGroup
	writer.Go(func() {
		sourceErr := source(w)
		if sourceErr != nil {
			first.Do(func() { err = sourceErr })
		}
		_ = w.CloseWithError(sourceErr)
	})
	readErr := read(r)
	first.Do(func() { err = readErr })
	_ = r.Close()
	writer.Wait()
	return err
}

// subtract copies a stream from r to w without the pairs that the base has. It marks those pairs in inc.reuses.
func (inc *increment) subtract(ctx context.Context, r io.Reader, w io.Writer) (err error) {
	for _, p := range inc.linked {
		p.live = newBitmap(p.keys)
		inc.reuses = append(inc.reuses, reuse{pack: p})
	}
	old := openMerge(ctx, inc.at, inc.linked)
	defer old.close()
	var fresh *swarm.Writer
	inc.summary, err = swarm.Read(r, func(h swarm.Header) (err error) {
		inc.header = h
		fresh, err = swarm.NewWriter(w, h)
		return err
	}, func(key, value []byte) error {
		if inc.reuse(old, key, value) || old.err != nil {
			return old.err
		}
		return fresh.Add(key, value)
	})
	for err == nil && old.head != nil { // a pack's root is checked at its end
		old.advance()
	}
	if old.err != nil {
		return &baseError{old.err}
	}
	if err == nil {
		_, err = fresh.Close()
	}
	return err
}

// reuse moves old up to a key, and marks the pair there as live if it is the same pair.
func (inc *increment) reuse(old *merge, key, value []byte) bool {
	for old.head != nil && bytes.Compare(old.head.key, key) < 0 {
		old.advance()
	}
	c := old.head
	if c == nil || !bytes.Equal(c.key, key) || !bytes.Equal(c.value, value) {
		return false
	}
	const lengthBytes = 2 // at least, in a stream
	r := &inc.reuses[c.number]
	r.live.set(c.position)
	r.liveBytes += uint64(lengthBytes + len(key) + len(value))
	return true
}

// finish turns the stream of new pairs and the linked packs into a packed partition, and proves it by its root.
func (inc *increment) finish(ctx context.Context, fresh *Partition) (Partition, error) {
	keep, rewrite, drop := sortPacks(inc.reuses)
	out := Partition{
		Shard: inc.header.Shard, Index: inc.header.Index, Level: inc.header.FormatLevel, ReusedBytes: sizeOf(keep),
		Keys: inc.summary.Keys, StateBytes: inc.summary.Bytes, Root: hex.EncodeToString(inc.summary.Root[:]),
	}
	if err := inc.add(fresh, drop); err != nil {
		return out, err
	}
	if err := inc.repack(ctx, rewrite); err != nil {
		return out, err
	}
	if err := out.writeIndex(inc.at, slices.Concat(keep, inc.added)); err != nil {
		return out, err
	}
	if err := out.verifyPacks(ctx, inc.at.dir(), nil, queue.VerifyPair); err != nil {
		return out, &baseError{err}
	}
	return out, nil
}

// sortPacks decides which packs of the base stay linked, which give their live pairs to a new pack, and which have no
// live pair. A pack that stays is at least half live, and room is left for two new packs.
func sortPacks(reuses []reuse) (keep, rewrite, drop []pack) {
	var dense []reuse
	for _, r := range reuses {
		switch {
		case r.liveBytes == 0:
			drop = append(drop, r.pack)
		case 2*r.liveBytes < r.fileBytes:
			rewrite = append(rewrite, r.pack)
		default:
			dense = append(dense, r)
		}
	}
	// The smallest packs make room. A pack that is no larger than those together joins them: its pairs land in a pack
	// of twice the size, and so are rewritten rarely.
	slices.SortStableFunc(dense, func(a, b reuse) int { return cmp.Compare(a.liveBytes, b.liveBytes) })
	var joined uint64
	for i, r := range dense {
		if crowded := len(dense) > maxPacks-2; crowded && (i < 2 || r.liveBytes <= joined) {
			rewrite, joined = append(rewrite, r.pack), joined+r.liveBytes
		} else {
			keep = append(keep, r.pack)
		}
	}
	return keep, rewrite, drop
}

// repack replaces some linked packs by one new pack of their live pairs.
func (inc *increment) repack(ctx context.Context, packs []pack) error {
	if len(packs) == 0 {
		return nil
	}
	stream, err := writeStream(inc.at.dir(), inc.at.name(streamSuffix), nil, func(w io.Writer) error {
		m := openMerge(ctx, inc.at, packs)
		defer m.close()
		_, err := swarm.Write(w, inc.header, m.each)
		return err
	})
	if err != nil {
		return err
	}
	return inc.add(&stream, packs)
}

// add makes a pack of a stream, unless the stream is empty. The replaced packs go first: one may have the same name.
func (inc *increment) add(stream *Partition, replaced []pack) error {
	if err := inc.at.removePacks(replaced); err != nil {
		return err
	}
	if stream.Keys == 0 {
		return stream.remove(inc.at.dir())
	}
	p := packOf(stream)
	inc.added = append(inc.added, p)
	return os.Rename(filepath.Join(inc.at.dir(), stream.File), inc.at.pack(p))
}

func (inc *increment) abandon() error {
	return errors.Join(inc.at.removePacks(slices.Concat(inc.linked, inc.added)),
		removeFile(string(inc.at)+streamSuffix), removeFile(string(inc.at)+indexSuffix))
}
