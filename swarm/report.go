package swarm

import "time"

// The names and values in this file travel between hosts and are stored (FORMAT.md): do not change them.

// Verdict is what a round found out about a shard.
type Verdict string

const (
	// VerdictEqual says that all full replicas were compared and are equal.
	VerdictEqual Verdict = "equal"
	// VerdictNotCompared says that no difference was found, but a replica was left out. It is no alarm.
	VerdictNotCompared Verdict = "not_compared"
	// VerdictDivergent says that a replica is known to be wrong.
	VerdictDivergent Verdict = "divergent"
	// VerdictUndecided says that sound replicas differ without a majority. Nothing is repaired.
	VerdictUndecided Verdict = "divergent_undecided"
	// VerdictFlawed says that the replicas are equal and share a bad record, so no rebuild would help.
	VerdictFlawed Verdict = "flawed"
)

// Outcome is what a round found out about one replica.
type Outcome string

const (
	// OutcomeEqual says that the replica is sound and agrees with all compared replicas that are not wrong.
	OutcomeEqual Outcome = "equal"
	// OutcomeSound says that the replica passed its own checks, and that all other compared replicas are wrong.
	OutcomeSound Outcome = "sound"
	// OutcomeNotCompared says that the replica gave no digest, or was the only one that did.
	OutcomeNotCompared Outcome = "not_compared"
	// OutcomeWrong says that the replica is quarantined, by this round or an earlier round.
	OutcomeWrong Outcome = "wrong"
	// OutcomeDifferent says that the replica is one side of an undecided difference.
	OutcomeDifferent Outcome = "different"
)

// Phase is how far a round has come.
type Phase string

// The phases of a round, in order.
const (
	PhaseCheckpoint Phase = "checkpoint" // the entry is being committed
	PhaseDigest     Phase = "digest"     // the replicas read their snapshots
	PhaseInspect    Phase = "inspect"    // the replicas check their disks and, if they differ, their invariants
	PhaseDiff       Phase = "diff"       // the verdict is in force, and the differing keys are collected
	PhaseDone       Phase = "done"
)

// Report is the progress of a round, and at PhaseDone its result.
type Report struct {
	Shard uint64 `json:"shard"`
	// Round is a random number that names the round.
	Round uint64 `json:"round"`
	// Index is the log index at which the replicas are compared; 0 if no checkpoint was committed.
	Index uint64    `json:"index"`
	Began time.Time `json:"began"`
	Phase Phase     `json:"phase"`
	// Verdict is empty before PhaseDiff.
	Verdict Verdict `json:"verdict,omitempty"`
	// Serving is the replica at which leadership and homes gather, with VerdictUndecided.
	Serving  uint64          `json:"serving,omitempty"`
	Replicas []ReplicaReport `json:"replicas"`
}

// ReplicaReport is one full replica's part of a Report.
type ReplicaReport struct {
	Replica uint64 `json:"replica"`
	Host    uint64 `json:"host"`
	// Outcome is empty until the round has a verdict. Reason explains the outcome.
	Outcome Outcome `json:"outcome,omitempty"`
	Reason  string  `json:"reason,omitempty"`
	// Heal says that a wrong replica is rebuilt unasked.
	Heal bool `json:"heal,omitempty"`
	// Root is the digest in hex; empty if the replica has none.
	Root string `json:"root,omitempty"`
	Keys uint64 `json:"keys,omitempty"`
	// ReadBytes counts what the replica has read in this round. SizeBytes is the size of its state, which is an
	// estimate until Root is set. PhaseInspect reads the state again, so ReadBytes can pass SizeBytes.
	ReadBytes uint64 `json:"read_bytes,omitempty"`
	SizeBytes uint64 `json:"size_bytes,omitempty"`
}

// Evidence holds the keys in which replicas differed at a checkpoint. Evidence is never replayed.
type Evidence struct {
	Report      Report       `json:"report"`
	Differences []Difference `json:"differences,omitempty"`
	// Incomplete says why further keys may differ; empty if Differences has them all.
	Incomplete string `json:"incomplete,omitempty"`
}

// Difference is one key whose value is not the same in all replicas.
type Difference struct {
	Key []byte `json:"key"`
	// Name is the decoded key.
	Name  string `json:"name"`
	Sides []Side `json:"sides"`
}

// Side is what one replica holds under a key.
type Side struct {
	Replica uint64 `json:"replica"`
	Host    uint64 `json:"host"`
	Missing bool   `json:"missing,omitempty"`
	// Text is the decoded value, and Hash the start of the value's SHA-256 in hex.
	Text      string `json:"text,omitempty"`
	Hash      string `json:"hash,omitempty"`
	SizeBytes int    `json:"size_bytes,omitempty"`
	// Value is the stored value, if the evidence had room for it.
	Value []byte `json:"value,omitempty"`
}

// History is what a host remembers of the checks of its replica.
type History struct {
	// Last is the last round that ended; its Round is 0 if none has.
	Last Report
	// Compared is when the replica was last compared with another replica, and Scrubbed when it was last read from the
	// medium. The zero time means never.
	Compared, Scrubbed time.Time
	// Overdue says that the replica has needed a comparison for three intervals.
	Overdue bool
	// Flawed says that the replica serves with a bad record, because no other replica is better.
	Flawed bool
}
