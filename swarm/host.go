package swarm

import "context"

// Host is what an Auditor needs of the host that it runs on. Its methods are called from many goroutines.
type Host interface {
	// Replica describes the host's full replica of a shard; false if none runs, or a restore still fills it.
	Replica(shard uint64) (Replica, bool)
	// Snapshot returns that replica's present state, with its applied index.
	Snapshot(shard uint64) (Snapshot, uint64, error)
	// CheckMedium checks that replica's bytes on the disk, past all caches.
	CheckMedium(shard uint64, pace Pace) error
	// Suspect says that the replica shares a file in which damage was met since its last CheckMedium.
	Suspect(shard uint64) bool
	// Members lists a shard's full replicas, voting or not.
	Members(shard uint64) []Member
	// Unproven lists the shards with an unproven replica on any host.
	Unproven() []uint64
	// Deleted says that a shard is gone for good.
	Deleted(shard uint64) bool

	// Propose commits a checkpoint entry and returns its index.
	Propose(ctx context.Context, shard, checkpoint uint64) (uint64, error)
	// Call carries a request to another host's Auditor.Serve.
	Call(ctx context.Context, host uint64, request []byte) ([]byte, error)

	// Enforce puts a verdict in force for the host's own replica. It may be repeated.
	Enforce(report Report, own ReplicaReport) error
	// Proven hears that the host's unproven replica has agreed at an index.
	Proven(shard, replica, index uint64) error
	// Damaged hears of damage that was found outside a round.
	Damaged(shard uint64, err error)
	// LowSpace says that the disk is nearly full.
	LowSpace() bool
	// SaveEvidence stores what Evidence returns later; nil stands for no evidence.
	SaveEvidence(shard, replica uint64, data []byte) error
	Evidence(shard uint64) ([]byte, error)
}

// Replica is a host's own full replica of a shard.
type Replica struct {
	ID uint64
	// LeaderHost is 0 while no leader is known.
	LeaderHost uint64
	// Applied is the applied index, Checkpoint the last checkpoint's id, and Recovery the number of restores.
	Applied, Checkpoint, Recovery uint64
	// SizeBytes estimates the state. Unused says that the shard never held a message.
	SizeBytes   uint64
	Unused      bool
	Quarantined bool
	// Unproven says that the state was fetched or repaired, and that no round has agreed since.
	Unproven bool
}

// Member is a full replica on any host.
type Member struct {
	Replica, Host         uint64
	Quarantined, Unproven bool
	// Absent says why the replica cannot be asked; empty if it can.
	Absent string
}

// Pace is told of bytes that were read, and waits until more may be read. Its error ends the read.
type Pace = func(bytes int) error

// Snapshot is a key space at one index. All methods but Close may run side by side.
type Snapshot interface {
	// Scan is an Each that begins at a key.
	Scan(from []byte, yield func(key, value []byte) error) error
	// CheckInvariants returns a rule that the keys break together; empty if they break none.
	CheckInvariants(pace Pace) (broken string, err error)
	Close() error
}

// Schema knows what keys mean.
type Schema struct {
	// VerifyPair checks a key and its value by themselves.
	VerifyPair func(key, value []byte) error
	// IsDamage says whether an error of VerifyPair or of a read is a wrong checksum.
	IsDamage      func(error) bool
	DescribeKey   func(key []byte) string
	DescribeValue func(key, value []byte) string
}
