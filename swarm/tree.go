package swarm

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"hash"
	"maps"
	"slices"
)

// levelShifts shapes the tree: a bucket's ancestor at a level is its id shifted right by that level's entry. Level 0
// is the root, level 1 has the kinds, and the last level has the buckets. Part of the format.
var levelShifts = [...]uint{64, 56, 20, 16, 12, 8, 4, 0}

// tree is a Merkle tree over the buckets of a digest. Inner nodes are hashed on demand, since equal roots need none.
type tree []leaf

type leaf struct {
	id   uint64
	hash [32]byte
}

func bucketID(kind byte, first uint64) uint64 { return uint64(kind)<<56 | first/BucketAddresses }

// bucketStart returns the least key of a bucket.
func bucketStart(id uint64) []byte {
	key := []byte{byte(id >> 56)}
	if first := id << 8 >> 8 * BucketAddresses; first != 0 {
		return binary.BigEndian.AppendUint64(key, first)
	}
	return key
}

func (t *tree) add(b Bucket) { *t = append(*t, leaf{bucketID(b.Kind, b.First), b.Hash}) }

// children returns the hashes of a level's nodes below some parents, which ascend. Empty nodes are left out.
func (t tree) children(level int, parents []uint64) map[uint64]string {
	open := map[uint64]hash.Hash{}
	for _, l := range t {
		if _, below := slices.BinarySearch(parents, l.id>>levelShifts[level-1]); !below {
			continue
		}
		node := l.id >> levelShifts[level]
		if open[node] == nil {
			open[node] = sha256.New()
		}
		open[node].Write(l.hash[:])
	}
	out := make(map[uint64]string, len(open))
	for node, h := range open {
		out[node] = hex.EncodeToString(h.Sum(nil))
	}
	return out
}

// unequal returns, in order, the keys whose hashes are not the same on all sides.
func unequal[K uint64 | string](sides []map[K]string) []K {
	found := map[K]bool{}
	for _, side := range sides {
		for key, sum := range side {
			if slices.ContainsFunc(sides, func(other map[K]string) bool { return other[key] != sum }) {
				found[key] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(found))
}
