package main

import (
	"math"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierq/tierq/queue/api/declare"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// policyFlags are the flags of a group's policy, for create and configure.
type policyFlags struct {
	cmd                             *cobra.Command
	given                           tierqv1.GroupConfig
	lease, backoff, longest, record time.Duration
	factor                          float64
	jitter                          uint32
	delays                          []time.Duration
}

func (p *policyFlags) add(c *cobra.Command) {
	p.cmd = c
	f := c.Flags()
	f.DurationVar(&p.lease, "lease", 0, zeroIs(c, "how long a received message stays hidden", "30s"))
	f.Uint32Var(&p.given.MaxAttempts, "max-attempts", 0, zeroIs(c, "failures before a dead letter", "5"))
	f.DurationVar(&p.backoff, "backoff", 0, zeroIs(c, "pause after the first failure", "1s"))
	f.Float64Var(&p.factor, "backoff-factor", 0, "how much longer each further pause is; 0 is the default, 2")
	f.DurationVar(&p.longest, "backoff-cap", 0, "longest pause; 0 is the default, 30s or the first pause")
	f.Uint32Var(&p.jitter, "jitter", 0, "up to so many percent on top of a pause; 0 is the default, 10")
	f.DurationSliceVar(&p.delays, "delays", nil,
		"pauses after the first, second, … failure in place of the backoff; the last one repeats; none: --delays=")
	f.Lookup("delays").Value = listOrNone{f.Lookup("delays").Value}
	f.Uint32Var(&p.given.MaxInFlight, "max-in-flight", 0, "messages leased at once; 0 is the default, 20000")
	f.Uint32Var(&p.given.MaxInFlightPerConsumer, "max-in-flight-per-consumer", 0,
		"messages leased at once by one named consumer; 0 is no limit of its own")
	f.BoolVar(&p.given.SingleActiveConsumer, "single-active-consumer", false, "hand out to one consumer at a time")
	f.DurationVar(&p.record, "record-after", 0, zeroIs(c, "a lease open so long outlives its home", "1s"))
	f.StringVar(&p.given.DeadLetterQueue, "dead-letter-queue", "",
		"queue that dead letters go on to; they stay: --dead-letter-queue=")
	f.BoolVar(&p.given.KeyBatches, "key-batches", false, "with key order, one receive gets several messages of a key")
	f.BoolVar(&p.given.UnlimitedAttempts, "unlimited-attempts", false,
		"no number of failures makes a dead letter; overrides --max-attempts and --dead-at-receive")
	f.BoolVar(&p.given.DeadAtReceive, "dead-at-receive", false,
		"after the last attempt, a message becomes a dead letter only when a receive would get it")
	f.BoolVar(&p.given.Fair, "fair", false, "without key order, keys with few messages in flight go first")
}

// zeroIs adds to a flag's help what 0 stands for. Only a create takes that value for a flag that is left out.
func zeroIs(c *cobra.Command, help, value string) string {
	if c.Name() == "create" {
		return help + " (default " + value + ")"
	}
	return help + "; 0 is " + value
}

// listOrNone is the value of a list flag that takes the empty text for the empty list.
type listOrNone struct{ pflag.Value }

func (l listOrNone) Set(text string) error {
	if text == "" {
		return l.Value.(pflag.SliceValue).Replace(nil)
	}
	return l.Value.Set(text)
}

func (p *policyFlags) check() error {
	switch {
	case min(p.lease, p.record) < 0 || max(p.lease, p.record) > 12*time.Hour:
		return usagef("--lease and --record-after are 0 to 12h")
	case p.backoff < 0 || p.longest < 0:
		return usagef("--backoff and --backoff-cap cannot be below zero")
	case !(p.factor >= 0 && p.factor <= 100) || p.jitter > 100:
		return usagef("--backoff-factor is 1 to 100, --jitter 0 to 100")
	}
	for _, d := range p.delays {
		if d < 0 {
			return usagef("--delays %s: none is below 0", d)
		}
	}
	return nil
}

// apply sets the options whose flags were given, and clears the other options that would override them.
func (p *policyFlags) apply(c *tierqv1.GroupConfig) (cleared declare.Differences) {
	var delays []uint64
	for _, d := range p.delays {
		delays = append(delays, uint64(d.Milliseconds()))
	}
	whenGiven(p.cmd, "lease", &c.LeaseMs, uint64(p.lease.Milliseconds()))
	whenGiven(p.cmd, "max-attempts", &c.MaxAttempts, p.given.MaxAttempts)
	whenGiven(p.cmd, "backoff", &c.BackoffBaseMs, uint64(p.backoff.Milliseconds()))
	whenGiven(p.cmd, "backoff-factor", &c.BackoffFactorPermille, uint32(math.Round(p.factor*1000)))
	if c.BackoffCapMs != 0 { // a cap rises with the first pause, as the default cap does
		whenGiven(p.cmd, "backoff", &c.BackoffCapMs, max(c.BackoffCapMs, c.BackoffBaseMs))
	}
	whenGiven(p.cmd, "backoff-cap", &c.BackoffCapMs, uint64(p.longest.Milliseconds()))
	whenGiven(p.cmd, "jitter", &c.JitterPermille, p.jitter*10)
	whenGiven(p.cmd, "delays", &c.DelaysMs, delays)
	whenGiven(p.cmd, "max-in-flight", &c.MaxInFlight, p.given.MaxInFlight)
	whenGiven(p.cmd, "max-in-flight-per-consumer", &c.MaxInFlightPerConsumer, p.given.MaxInFlightPerConsumer)
	whenGiven(p.cmd, "single-active-consumer", &c.SingleActiveConsumer, p.given.SingleActiveConsumer)
	whenGiven(p.cmd, "record-after", &c.RecordAfterMs, uint64(p.record.Milliseconds()))
	whenGiven(p.cmd, "dead-letter-queue", &c.DeadLetterQueue, p.given.DeadLetterQueue)
	whenGiven(p.cmd, "key-batches", &c.KeyBatches, p.given.KeyBatches)
	whenGiven(p.cmd, "unlimited-attempts", &c.UnlimitedAttempts, p.given.UnlimitedAttempts)
	whenGiven(p.cmd, "dead-at-receive", &c.DeadAtReceive, p.given.DeadAtReceive)
	whenGiven(p.cmd, "fair", &c.Fair, p.given.Fair)
	return declare.ClearOverrides(c, func(option string) bool { return p.cmd.Flags().Changed(flagOf(option).name) })
}
