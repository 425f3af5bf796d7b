package main

import (
	"cmp"
	"slices"
	"time"

	"github.com/spf13/cobra"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// queueFlags are the flags of a queue's options that can be changed, for create and configure.
type queueFlags struct {
	cmd                          *cobra.Command
	given                        tierqv1.QueueOptions
	overflow, durability, mode   string
	ttl, maxDelay, retain, dedup time.Duration
}

func (q *queueFlags) add(c *cobra.Command) {
	q.cmd = c
	f := c.Flags()
	f.StringVar(&q.overflow, "overflow", "reject", "what a full queue does: reject, or drop-oldest")
	f.StringVar(&q.durability, "durability", "available",
		"without a second copy: available answers with one, strict refuses")
	f.BoolVar(&q.given.StrictSequence, "strict-sequence", false, "demand contiguous seqs of every producer")
	f.Uint32Var(&q.given.MaxBodyBytes, "max-body-bytes", 0, "largest body; 0 is the default, 1 MiB")
	f.Uint64Var(&q.given.MaxBytes, "max-bytes", 0, "limit of each partition; 0 is the default, 16 GiB")
	f.Uint64Var(&q.given.MaxMessages, "max-messages", 0, zeroIs(c, "limit of each partition", "none"))
	f.DurationVar(&q.ttl, "ttl", 0, zeroIs(c, "time to live of messages", "none"))
	f.DurationVar(&q.maxDelay, "max-delay", 0, zeroIs(c, "longest delay of a message", "720h"))
	f.StringVar(&q.mode, "mode", "work",
		"work: a message goes when every group has finished it; log: messages are kept for replay")
	f.DurationVar(&q.retain, "retain-age", 0, "log mode: keep messages for so long (default: no limit of age)")
	f.Uint64Var(&q.given.RetainBytes, "retain-bytes", 0, "log mode: keep about so many bytes (default: no limit)")
	f.Uint64Var(&q.given.RetainMessages, "retain-messages", 0,
		"log mode: keep about so many messages (default: no limit)")
	f.DurationVar(&q.dedup, "dedup-window", 0, "how long dedup ids are remembered (default 5m)")
}

// check refuses values that no queue takes, and reads the choices.
func (q *queueFlags) check() error {
	if min(q.ttl, q.maxDelay, q.retain, q.dedup) < 0 {
		return usagef("--ttl, --max-delay, --retain-age and --dedup-window cannot be below zero")
	}
	return cmp.Or(
		choose("overflow", q.overflow, "reject", "drop-oldest", &q.given.Overflow),
		choose("durability", q.durability, "available", "strict", &q.given.Durability),
		choose("mode", q.mode, "work", "log", &q.given.Mode))
}

// choose reads a flag that has two words into an enum, whose values 0 and 1 they name.
func choose[E ~int32](flag, word, zero, one string, field *E) error {
	at := slices.Index([]string{zero, one}, word)
	if at < 0 {
		return usagef("--%s %q: it is %s or %s", flag, word, zero, one)
	}
	*field = E(at)
	return nil
}

// apply sets the options whose flags were given. Call check before.
func (q *queueFlags) apply(o *tierqv1.QueueOptions) {
	whenGiven(q.cmd, "overflow", &o.Overflow, q.given.Overflow)
	whenGiven(q.cmd, "durability", &o.Durability, q.given.Durability)
	whenGiven(q.cmd, "strict-sequence", &o.StrictSequence, q.given.StrictSequence)
	whenGiven(q.cmd, "max-body-bytes", &o.MaxBodyBytes, q.given.MaxBodyBytes)
	whenGiven(q.cmd, "max-bytes", &o.MaxBytes, q.given.MaxBytes)
	whenGiven(q.cmd, "max-messages", &o.MaxMessages, q.given.MaxMessages)
	whenGiven(q.cmd, "ttl", &o.TtlMs, uint64(q.ttl.Milliseconds()))
	whenGiven(q.cmd, "max-delay", &o.MaxDelayMs, uint64(q.maxDelay.Milliseconds()))
	whenGiven(q.cmd, "mode", &o.Mode, q.given.Mode)
	whenGiven(q.cmd, "retain-age", &o.RetainMs, uint64(q.retain.Milliseconds()))
	whenGiven(q.cmd, "retain-bytes", &o.RetainBytes, q.given.RetainBytes)
	whenGiven(q.cmd, "retain-messages", &o.RetainMessages, q.given.RetainMessages)
	whenGiven(q.cmd, "dedup-window", &o.DedupMs, uint64(q.dedup.Milliseconds()))
}

// whenGiven sets a field to its flag's value if the flag was given.
func whenGiven[T any](c *cobra.Command, flag string, field *T, value T) {
	if c.Flags().Changed(flag) {
		*field = value
	}
}
