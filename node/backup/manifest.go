package backup

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"
	"slices"
	"strings"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/jsonfault"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/swarm"
)

const (
	// ManifestFile is the manifest's name. A directory without it is no backup.
	ManifestFile = "manifest.json"

	manifestFormat = "tierq-backup"
	// The versions of a manifest: without tenants, with tenants, with packs, with labels, and with unborn partitions.
	// Part of the format; do not renumber.
	manifestVersion = 1
	versionTenants  = 2
	versionPacks    = 3
	versionLabels   = 4
	versionUnborn   = 5
	// maxManifestBytes bounds a manifest that is read, maxQueues and maxPartitions what it lists.
	maxManifestBytes = 1 << 30
	maxQueues        = 1_000_000
	maxPartitions    = 4096
	maxTenants       = 4096
)

// ErrCorrupt is wrapped by every error about the bytes of a backup.
var ErrCorrupt = errors.New("corrupt backup")

// IsCorrupt says whether err tells of damaged bytes of a backup.
func IsCorrupt(err error) bool {
	return errors.Is(err, ErrCorrupt) || errors.Is(err, swarm.ErrCorrupt)
}

// Manifest says what a backup holds. It has one encoding, so that any change of its bytes is found.
type Manifest struct {
	Format  string `json:"format"`
	Version int    `json:"version"`
	// ID names the backup: 16 hexadecimal digits, not all 0.
	ID        string `json:"id"`
	CreatedMs int64  `json:"created_unix_ms"`
	// Fleet is the id of the fleet that it was taken from.
	Fleet string `json:"fleet"`
	// Tenants are the saved tenants, also those without queues; none in version 1.
	Tenants []Tenant `json:"tenants,omitempty"`
	Queues  []Queue  `json:"queues"`
	// Checksum is CRC-32C, 8 hexadecimal digits, of the encoding with it empty.
	Checksum string `json:"checksum"`
	// Doubt is set by a save that could not hold the letters between its queues, and says why. It is not stored.
	Doubt string `json:"-"`
}

// Queue is one queue of a backup.
type Queue struct {
	// Tenant is one of Manifest.Tenants; empty if the manifest lists none.
	Tenant string `json:"tenant,omitempty"`
	Name   string `json:"name"`
	ID     uint64 `json:"queue_id"`
	// Options are the queue's, encoded as in queue/FORMAT.md#options, in hexadecimal.
	Options    string      `json:"options"`
	Replicas   uint32      `json:"replicas"`
	Witnesses  uint32      `json:"witnesses"`
	Partitions []Partition `json:"partitions"` // by number, from 0
	// Labels are the queue's; none below version 4.
	Labels map[string]string `json:"labels,omitempty"`
}

// Partition is one partition: the state of a shard after one entry of its log.
type Partition struct {
	Shard uint64 `json:"shard"`
	Index uint64 `json:"index"`
	Level uint32 `json:"format_level"`
	// File is the stream's name in the directory, Bytes its length and SHA256 its hash. If PackBytes is not 0,
	// the file is an index of packs.
	File   string `json:"file"`
	Bytes  uint64 `json:"bytes"`
	SHA256 string `json:"sha256"`
	// Keys and StateBytes count the pairs and their bytes, and Root is their digest.
	Keys       uint64 `json:"keys"`
	StateBytes uint64 `json:"state_bytes"`
	Root       string `json:"root"`
	// Salvaged tells of a state that was taken from a stopped host, with what its log still had; nil: from a fleet that runs.
	Salvaged *Salvaged `json:"salvaged,omitempty"`
	// PackBytes is the length of all packs of a partition that was saved on a base. ReusedBytes is the part that the
	// save linked and did not write.
	PackBytes   uint64 `json:"pack_bytes,omitempty"`
	ReusedBytes uint64 `json:"reused_bytes,omitempty"`
	// Unborn says that the partition was never used. It has no file, and no field but Shard.
	Unborn bool `json:"unborn,omitempty"`
}

// TotalBytes returns the length of all files of the partition.
func (p *Partition) TotalBytes() uint64 { return p.Bytes + p.PackBytes }

func (p *Partition) packed() bool { return p.PackBytes > 0 }

// validFiles checks the fields that differ between a stream and packs.
func (p *Partition) validFiles() bool {
	if !p.packed() {
		return validFile(p.File) && p.ReusedBytes == 0
	}
	name, ok := strings.CutSuffix(p.File, indexSuffix)
	return ok && validFile(name+streamSuffix) && p.Bytes <= maxIndexBytes && p.ReusedBytes <= p.PackBytes
}

// leastVersion returns the oldest version that can describe the backup. A manifest has no other version.
func (m *Manifest) leastVersion() int {
	for _, q := range m.Queues {
		if slices.ContainsFunc(q.Partitions, func(p Partition) bool { return p.Unborn }) {
			return versionUnborn
		}
	}
	if slices.ContainsFunc(m.Queues, func(q Queue) bool { return len(q.Labels) > 0 }) {
		return versionLabels
	}
	for _, q := range m.Queues {
		for _, p := range q.Partitions {
			if p.packed() {
				return versionPacks
			}
		}
	}
	if len(m.Tenants) > 0 {
		return versionTenants
	}
	return manifestVersion
}

// Salvaged is what a forced recovery knew of a replica. What the shard committed above LastIndex, on hosts that are gone, is lost.
type Salvaged struct {
	Host          uint64 `json:"host"`
	Replica       uint64 `json:"replica"`
	Term          uint64 `json:"term"`
	AppliedIndex  uint64 `json:"applied_index"` // what the store held
	CommitIndex   uint64 `json:"commit_index"`  // what the replica knew to be committed
	LastIndex     uint64 `json:"last_index"`    // the last entry of its log, all of which was applied
	LastEntryTerm uint64 `json:"last_entry_term"`
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Encode returns the bytes of a manifest, with its checksum.
func (m *Manifest) Encode() ([]byte, error) {
	c := *m
	c.Checksum = ""
	b, err := marshal(&c)
	if err != nil {
		return nil, err
	}
	c.Checksum = fmt.Sprintf("%08x", crc32.Checksum(b, castagnoli))
	return marshal(&c)
}

func marshal(v any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	err := e.Encode(v)
	return b.Bytes(), err
}

// DecodeManifest reads what Encode wrote, and nothing else. Its errors wrap ErrCorrupt.
func DecodeManifest(b []byte) (*Manifest, error) {
	bad := func(format string, args ...any) (*Manifest, error) {
		return nil, fmt.Errorf("%w: "+format, append([]any{ErrCorrupt}, args...)...)
	}
	if len(b) > maxManifestBytes {
		return bad("a manifest of %d bytes", len(b))
	}
	var m Manifest
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&m); err != nil {
		if fault := jsonfault.Find(b); fault != "" {
			at := int64(len(b))
			if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
				at = syntax.Offset - 1
			}
			return bad("at offset %d: it is not JSON at %s", at, fault)
		}
		return bad("at offset %d: %v", d.InputOffset(), err)
	}
	switch {
	case m.Format != manifestFormat:
		return bad("at offset 0: its format is %q, not %q", m.Format, manifestFormat)
	case m.Version < manifestVersion || m.Version > versionUnborn:
		return bad("at offset 0: version %d: this binary reads versions 1 to %d", m.Version, versionUnborn)
	}
	again, err := m.Encode()
	if err != nil {
		return bad("%v", err)
	}
	if at := differ(b, again); at >= 0 {
		return bad("at offset %d: it is not as it was written: its checksum or its layout is another one", at)
	}
	if err := m.check(); err != nil {
		return bad("%v", err)
	}
	return &m, nil
}

// differ returns the offset of the first difference, -1 for none.
func differ(a, b []byte) int {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return i
		}
	}
	if len(a) != len(b) {
		return min(len(a), len(b))
	}
	return -1
}

// BackupID returns the id as a number.
func (m *Manifest) BackupID() uint64 {
	id, _ := parseHex64(m.ID)
	return id
}

func parseHex64(s string) (id uint64, ok bool) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != 8 || s != strings.ToLower(s) {
		return 0, false
	}
	for _, x := range b {
		id = id<<8 | uint64(x)
	}
	return id, id != 0
}

func (m *Manifest) check() error {
	if _, ok := parseHex64(m.ID); !ok {
		return fmt.Errorf("id %q", m.ID)
	}
	if len(m.Queues) == 0 || len(m.Queues) > maxQueues {
		return fmt.Errorf("%d queues", len(m.Queues))
	}
	if want := m.leastVersion(); m.Version != want {
		return fmt.Errorf("version %d with the fields of version %d", m.Version, want)
	}
	tenants, err := m.checkTenants()
	if err != nil {
		return err
	}
	names, files := map[string]bool{}, map[string]bool{}
	for i := range m.Queues {
		q := &m.Queues[i]
		name := FullName(q.Tenant, q.Name)
		if !tenants[q.Tenant] {
			return fmt.Errorf("queue %.200q is of no tenant of the backup", name)
		}
		if names[name] {
			return fmt.Errorf("queue %s is there twice", name)
		}
		names[name] = true
		if err := q.check(files); err != nil {
			return fmt.Errorf("queue %q: %w", q.Name, err)
		}
	}
	return nil
}

func (q *Queue) check(files map[string]bool) error {
	if !queue.ValidName(q.Name) {
		return errors.New("not a queue's name")
	}
	o, err := q.QueueOptions()
	if err != nil {
		return err
	}
	if err := catalog.NewLabelSet(q.Labels).Check(); err != nil {
		return err
	}
	if n := len(q.Partitions); n == 0 || n > maxPartitions || n != int(max(o.Partitions, 1)) {
		return fmt.Errorf("%d partitions, its options say %d", n, o.Partitions)
	}
	if q.Replicas == 0 || bits.Len32(q.Replicas|q.Witnesses) > 8 {
		return fmt.Errorf("a layout of %d replicas and %d witnesses", q.Replicas, q.Witnesses)
	}
	for i := range q.Partitions {
		p := &q.Partitions[i]
		if p.Shard != 0 && *p == (Partition{Shard: p.Shard, Unborn: true}) {
			continue
		}
		if p.Unborn || files[p.File] || !p.validFiles() || !isHash(p.SHA256) || !isHash(p.Root) ||
			p.Shard == 0 || p.Index == 0 || p.Keys == 0 {
			return fmt.Errorf("partition %d: a field that no backup has", i)
		}
		files[p.File] = true
	}
	return nil
}

// QueueOptions decodes and checks the options.
func (q *Queue) QueueOptions() (queue.QueueOptions, error) {
	b, err := hex.DecodeString(q.Options)
	if err != nil {
		return queue.QueueOptions{}, fmt.Errorf("options: %w", err)
	}
	o, err := queue.DecodeQueueOptions(b)
	if err == nil {
		err = o.Validate()
	}
	if err != nil {
		return o, fmt.Errorf("options: %w", err)
	}
	return o, nil
}

func isHash(s string) bool {
	b, err := hex.DecodeString(s)
	return err == nil && len(b) == 32 && s == strings.ToLower(s)
}

// streamSuffix ends the name of a stream's file.
const streamSuffix = ".stream"

// validFile accepts the names that fileOf makes, and so no path.
func validFile(s string) bool {
	name, ok := strings.CutSuffix(s, streamSuffix)
	if tenant, rest, marked := strings.Cut(name, tenantMark); marked && queue.ValidName(tenant) {
		name = rest
	}
	queueName, number, found := cutLast(name, ".")
	return ok && found && queue.ValidName(queueName) && number != "" && strings.Trim(number, "0123456789") == ""
}

func cutLast(s, sep string) (before, after string, found bool) {
	i := strings.LastIndex(s, sep)
	if i < 0 {
		return s, "", false
	}
	return s[:i], s[i+len(sep):], true
}

// fileOf names the stream of a partition.
func fileOf(queueName string, partition int) string {
	return fmt.Sprintf("%s.%d%s", queueName, partition, streamSuffix)
}
