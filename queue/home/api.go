package home

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Bounds of the calls. They are checked before anything is looked up.
const (
	// MaxReceive bounds the messages of one Receive.
	MaxReceive = 1000
	// MaxSettle bounds the items of one Ack, Nack, Release, Reject or Extend.
	MaxSettle = 1024
	// MaxWait bounds a long poll.
	MaxWait = 20 * time.Second
	// MaxLease bounds a lease, from the hand-out to its last deadline.
	MaxLease = 12 * time.Hour
	// MaxReason bounds the reason of a failure, in bytes. A longer one is cut.
	MaxReason = 255
	// DefaultReceiveBytes bounds the bytes of one Receive that names no bound of its own.
	DefaultReceiveBytes = 4 << 20
	// DefaultHomeLease is how long one ReadIndex lets a home start deliveries.
	DefaultHomeLease = time.Second
)

// Options are what a Keeper needs. All of them are per process. EnsureDefaults fills zero values, Validate joins
// every problem.
type Options struct {
	// Shard is the shard whose groups are kept; it is in every receipt.
	Shard uint64
	// Self is this host's replica of the shard.
	Self queue.ReplicaID
	// Reader is the applied state of that replica.
	Reader queue.Reader
	// Propose commits a command and returns what apply answered, or a *code.Error: Effect None when the entry was
	// never queued, Maybe when it may yet commit. When it returns a result, this replica has applied the entry.
	// It returns by the deadline of ctx. Called from many goroutines.
	Propose func(ctx context.Context, cmd queue.Command) (queue.Result, error)
	// ReadIndex is a linearizable barrier: after it returned nil, this replica has applied everything that was
	// committed when it was called. An error means "no lease": a host that refuses its own clock returns one too.
	ReadIndex func(ctx context.Context) error
	// Stamp is the stamp that a proposer of this host would give now.
	Stamp func() queue.Stamp
	// Boot is the boot-time clock (CLOCK_BOOTTIME): it never steps and goes on while the machine sleeps.
	Boot func() time.Duration
	// ReceiptKey keys the MAC of receipts: the same on every host of the fleet. At least 16 bytes.
	ReceiptKey []byte
	// HomeLease is how long one ReadIndex lets this process start deliveries: the same on every host of the
	// fleet, since a new home waits 1.1 times as long. Defaults to 1 s.
	HomeLease time.Duration
	// Rested is an index at which this replica stopped, more than 1.1 leases after applying it, with its keeper
	// closed. No home up to that index still delivers, so a group that was here then is served without a wait.
	Rested queue.Index
	// ProposeTimeout bounds one attempt to commit a command. Defaults to 5 s.
	ProposeTimeout time.Duration
	// MaxWaiters bounds the parked receives of one group. Defaults to 10,000.
	MaxWaiters int
	// Account returns the account that a group is charged to, whenever this process begins to serve the group.
	// Defaults to no bounds but those of each group.
	Account func() *Account
	// Siblings makes a group's rate and hold cover all partitions of the queue. If it is nil, this partition has an
	// equal share of each rate, and its own holds.
	Siblings Siblings
	// UntilBeat returns how long patient acks should wait for the host's other small commands. Nil means no wait.
	UntilBeat func() time.Duration
	// Busy says whether the host's load may explain a late ReadIndex. A receive then gets an empty answer and no error,
	// until the reads have failed for 3 s. It must not block, or call the keeper. Nil means never.
	Busy func() bool
	// QueuePaused says whether the queue is paused by options that the shard may not have yet. It must not block, or
	// call the keeper. Nil means never.
	QueuePaused func() bool
	// OnReadFailed hears of each failed read of the state. It must not block, or call the keeper. May be nil.
	OnReadFailed func(error)
	// OnEvicted hears of each bucket of a key that a group forgets before it is full. It must not block, or call the
	// keeper. May be nil.
	OnEvicted func()
	// Logger gets state changes and faults. Defaults to none.
	Logger *zap.Logger
	// Rand gives the jitter of redeliveries. Safe for concurrent use. Defaults to math/rand/v2.
	Rand func() uint64
}

// ReceiveRequest asks for messages.
//
// A receive without a wait still waits up to two thirds of a second for the home lease, if a message is ready. A
// receive with min_index also waits for a new home. If its time runs out, that receive gets UNAVAILABLE instead of an
// empty response (G3).
type ReceiveRequest struct {
	// Max bounds the messages: 0 means 1, at most MaxReceive.
	Max int
	// MaxBytes bounds their bytes (body, headers, key); the first message is handed out whatever its size.
	// 0 means DefaultReceiveBytes.
	MaxBytes int
	// Wait is how long to wait for the first message, at most MaxWait. 0 does not wait for a message to arrive; it
	// still waits for the home lease when one is ready.
	Wait time.Duration
	// Lease overrides the group's lease when HasLease is set: 0 to MaxLease.
	Lease    time.Duration
	HasLease bool
	// Consumer is the consumer's name: it is what limits per consumer, single active consumer, and `group
	// consumers` go by. "" is anonymous: only the group's limit holds, and a group with a single active consumer
	// refuses it.
	Consumer string
	// Patient spends all of Wait at the lease quota. Other receives are refused there after a moment.
	Patient bool
	// KeepTurn leaves the keys of this receive in their place. With key batches they otherwise go behind waiting keys.
	KeepTurn bool
	// OnePerKey takes one message of each key, even in a group with key batches.
	OnePerKey bool
	// CountExpiry makes each lease of this receive use an attempt if it runs out at this home, even together with others.
	CountExpiry bool
	// MaxPerKey bounds each key batch; 0 is no bound.
	MaxPerKey int
	// Conclusive makes an empty answer mean that nothing is ready. Without a Wait the receive waits out a new home's
	// start, and it is refused with Unavailable if it ends before the home could hand out what it has.
	Conclusive bool
	// Memory, if not nil, is charged for each message before the message is leased.
	Memory ReceiveMemory
}

// ReceiveMemory is the memory of a receive's answer. Its methods must not block, or call the keeper.
type ReceiveMemory interface {
	// Charge reports whether the answer has room for a message of so many bytes. Without room the receive ends at once,
	// with the messages that it has. It has none if first is set.
	Charge(bytes int, first bool) bool
	// Idle says that the receive has no message, and begins to wait.
	Idle()
}

// Delivery is one message under one lease.
type Delivery struct {
	Receipt string
	Message queue.StoredMessage // its slices belong to the receiver
	// Attempt is 1 for the first delivery of a round and rises with every recorded failure.
	Attempt uint32
	// Round is 0, and one more after every redrive.
	Round uint32
	// Lease is how long the lease lasts from the hand-out; Deadline is its end as a stamp, for people.
	Lease    time.Duration
	Deadline queue.Stamp
	// FirstDelivered is when the message was first handed out, as far as this home has seen.
	FirstDelivered queue.Stamp
	// Reason is the last recorded failure, "" if none.
	Reason string
	// MaxAttempts is the group's limit of attempts, or 0 if it has none.
	MaxAttempts uint32

	lease queue.LeaseName
}

// NackItem gives one message back as failed.
type NackItem struct {
	Receipt string
	// Delay replaces the group's backoff when HasDelay is set: 0 to LongestNackDelay.
	Delay    time.Duration
	HasDelay bool
	Reason   string
	// Detail goes into the message's history; see queue.CutDetail. Worker stands there for a consumer without a name.
	Detail, Worker string
}

// RejectItem makes one message a dead letter now.
type RejectItem struct {
	Receipt string
	Reason  string
	// Detail and Worker are as in NackItem.
	Detail, Worker string
}

// ExtendItem sets a lease's deadline to Lease from now: 0 to MaxLease, and not beyond MaxLease from the hand-out.
type ExtendItem struct {
	Receipt string
	Lease   time.Duration
	// AtMost cuts a Lease that would end beyond MaxLease from the hand-out, instead of refusing it.
	AtMost bool
}

// ItemResult is the outcome of one item of a call. Code is code.OK when it took effect.
//
//	InvalidReceipt    not a receipt of this queue and group
//	StaleOwner        the receipt is of another epoch than this home's, and its lease is not recorded
//	NotOwner          the home has moved meanwhile, and the lease is recorded: go there with the same receipt
//	UnknownDelivery   the lease is unknown, was given back, or has run out (an ack of a lease that ran out is
//	                  honoured while nobody has had the message since and it is not dead)
//	Skipped           another outcome for the same message is under way
//	QuorumLost        Effect Maybe: the outcome is unknown; the home goes on until apply answers
//	DeadlineExceeded  Effect None: the time ran out before anything was proposed
type ItemResult struct {
	Code   code.Code
	Effect code.Effect
	// NotBefore is when a nacked or released message may be handed out again. Dead says that it became a dead letter.
	NotBefore queue.Stamp
	Dead      bool
	// Already says that the message was gone before: finished, a dead letter, or expired. Only refusals of Nack and
	// Extend set it, and results of AckWith with AcrossHomes or LiveLease.
	Already bool
	// Longest is how long the lease can still last. Only Extend sets it, with OK or InvalidArgument.
	Longest time.Duration
}

// DeadResult is the outcome of Redrive or PurgeDead for one dead letter.
type DeadResult struct {
	Address queue.Address
	ItemResult
}

// GroupStats is what a home knows about one of its groups, at one moment.
type GroupStats struct {
	Group    queue.GroupID
	Name     string
	Home     queue.ReplicaID
	Epoch    queue.Epoch
	State    Gate          // why deliveries may start or not
	LeaseFor time.Duration // what is left of the home lease
	Paused   bool
	Waiters  int
	// Ready counts what is buffered for hand-out; More says that there is, or may be, more behind it.
	Ready       int
	More        bool
	Leased      int
	Retrying    int // waiting for their not-before, also delayed heads of a key
	BlockedKeys int // keys whose head is leased, retrying or delayed and that have messages behind it
	Blocked     int // messages behind such a head, as far as the scan has come
	NoisyKeys   int // noisy or closed keys whose messages were set aside
	Unresolved  int // messages with an ack or Expire entry that apply has not answered
	Handed      uint64
	Acked       uint64
	Failed      uint64 // failures recorded
	Dead        uint64 // dead letters made
	Consumers   []ConsumerStats
}

// ConsumerStats is what one named consumer holds.
type ConsumerStats struct {
	Name   string
	Leased int
	Active bool // the single active consumer
}
