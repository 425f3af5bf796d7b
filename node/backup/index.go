package backup

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// The index of a packed partition (FORMAT.md). Part of the format.
const (
	indexMagic  = "TIERQIDX\x00\x01" // with the version
	indexSuffix = ".index"
	packSuffix  = ".pack"

	packHeadBytes = sha256.Size + 8 + 8
	// maxPacks bounds the packs of a partition, and with them a reader's open files and buffers.
	maxPacks      = 16
	maxIndexBytes = 1 << 30
)

// pack describes a stream file that holds some pairs of a partition. Backups share a pack, so it never changes.
type pack struct {
	root      [sha256.Size]byte // of all pairs in the file
	fileBytes uint64
	keys      uint64
	live      bitmap // the pairs that belong to this backup
}

// bitmap has a bit for each pair of a pack, in the pack's order.
type bitmap []byte

func newBitmap(bits uint64) bitmap { return make(bitmap, (bits+7)/8) }

func (b bitmap) has(i uint64) bool { return b[i/8]&(1<<(i%8)) != 0 }
func (b bitmap) set(i uint64)      { b[i/8] |= 1 << (i % 8) }

// packOf describes a stream as a pack whose pairs are all live.
func packOf(stream *Partition) pack {
	p := pack{fileBytes: stream.Bytes, keys: stream.Keys, live: newBitmap(stream.Keys)}
	_, _ = hex.Decode(p.root[:], []byte(stream.Root)) // checked with the manifest
	for i := range p.keys {
		p.live.set(i)
	}
	return p
}

// stem is the path of a partition's files without their suffixes: DIR/QUEUE.N.
type stem string

func stemOf(dir, file string) stem {
	return stem(filepath.Join(dir, strings.TrimSuffix(file, filepath.Ext(file))))
}

func (s stem) dir() string               { return filepath.Dir(string(s)) }
func (s stem) name(suffix string) string { return filepath.Base(string(s)) + suffix }

// pack returns a pack's path. A pack keeps its name from backup to backup, which lets copying tools recognize it.
func (s stem) pack(p pack) string { return fmt.Sprintf("%s.%x%s", s, p.root[:8], packSuffix) }

var packedSuffix = regexp.MustCompile(`\.(index|[0-9a-f]{16}\.pack)$`)

// validPackedFile accepts the names of indexes and packs.
func validPackedFile(name string) bool {
	return packedSuffix.MatchString(name) && validFile(packedSuffix.ReplaceAllString(name, streamSuffix))
}

func encodeIndex(packs []pack) []byte {
	b := []byte(indexMagic)
	for _, p := range packs {
		b = append(b, p.root[:]...)
		b = binary.BigEndian.AppendUint64(b, p.fileBytes)
		b = binary.BigEndian.AppendUint64(b, p.keys)
		b = append(b, p.live...)
	}
	return b
}

// decodeIndex reads what encodeIndex wrote. The packs share the memory of b. Errors wrap ErrCorrupt.
func decodeIndex(b []byte) (packs []pack, err error) {
	if len(b) <= len(indexMagic) || string(b[:len(indexMagic)]) != indexMagic {
		return nil, corruptAt(0, "not an index of version 1")
	}
	for at := len(indexMagic); at < len(b); {
		if len(b)-at < packHeadBytes {
			return nil, corruptAt(at, "the index is cut short")
		}
		head, rest := b[at:at+packHeadBytes], b[at+packHeadBytes:]
		p := pack{
			root:      [sha256.Size]byte(head),
			fileBytes: binary.BigEndian.Uint64(head[sha256.Size:]),
			keys:      binary.BigEndian.Uint64(head[sha256.Size+8:]),
		}
		switch {
		case len(packs) == maxPacks:
			return nil, corruptAt(at, "more than %d packs", maxPacks)
		case p.keys == 0 || p.keys > 8*uint64(len(rest)):
			return nil, corruptAt(at, "a pack of %d pairs, with %d bytes left for their bits", p.keys, len(rest))
		case slices.ContainsFunc(packs, func(other pack) bool { return other.root == p.root }):
			return nil, corruptAt(at, "a pack is listed twice")
		}
		p.live = rest[:(p.keys+7)/8]
		packs, at = append(packs, p), at+packHeadBytes+len(p.live)
	}
	return packs, nil
}

func corruptAt(offset int, format string, args ...any) error {
	return fmt.Errorf("%w: at offset %d: %w", ErrCorrupt, offset, fmt.Errorf(format, args...))
}

// openSized opens a regular file that must have a known length.
func openSized(path string, size uint64) (*os.File, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, corruptAt(0, "%w", err)
	}
	if !info.Mode().IsRegular() || uint64(info.Size()) != size {
		return nil, fmt.Errorf("%s: %w", path, corruptAt(0, "not a file of %d bytes", size))
	}
	return os.Open(path)
}

// readIndex returns the packs of a packed partition.
func (p *Partition) readIndex(dir string) ([]pack, error) {
	path := filepath.Join(dir, p.File)
	f, err := openSized(path, p.Bytes)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b := make([]byte, p.Bytes)
	if _, err := io.ReadFull(f, b); err != nil {
		return nil, err
	}
	if sum := hashOf(b); sum != p.SHA256 {
		return nil, fmt.Errorf("%s: %w", path, corruptAt(0, "hash %s, not %s", sum, p.SHA256))
	}
	packs, err := decodeIndex(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return packs, nil
}

// writeIndex makes an index durable, with the names of its packs, and describes the files in p.
func (p *Partition) writeIndex(at stem, packs []pack) error {
	b := encodeIndex(packs)
	if len(b) > maxIndexBytes {
		return &baseError{fmt.Errorf("an index of %d bytes is above the limit of %d", len(b), maxIndexBytes)}
	}
	p.File, p.Bytes, p.SHA256, p.PackBytes = at.name(indexSuffix), uint64(len(b)), hashOf(b), sizeOf(packs)
	return writeFile(at.dir(), p.File, b)
}

func hashOf(b []byte) string { return fmt.Sprintf("%x", sha256.Sum256(b)) }

func sizeOf(packs []pack) (bytes uint64) {
	for _, p := range packs {
		bytes += p.fileBytes
	}
	return bytes
}

// remove deletes the files of a partition.
func (p *Partition) remove(dir string) (err error) {
	if p.Unborn {
		return nil
	}
	var packs []pack
	if p.packed() {
		packs, err = p.readIndex(dir)
	}
	return errors.Join(err, stemOf(dir, p.File).removePacks(packs), os.Remove(filepath.Join(dir, p.File)))
}

func (s stem) removePacks(packs []pack) (err error) {
	for _, p := range packs {
		err = errors.Join(err, removeFile(s.pack(p)))
	}
	return err
}
