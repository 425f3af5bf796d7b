package cli

import (
	"strconv"

	"github.com/spf13/cobra"
)

// PartitionFlag is the value of --partition. Number is nil if the flag was not given.
type PartitionFlag struct{ Number *uint32 }

// Register adds the flag --partition to c. The argument missing is the help text for what the command does without the
// flag, such as AllPartitions.
func (f *PartitionFlag) Register(c *cobra.Command, missing string) {
	c.Flags().Var(f, "partition", "partition number, from 0 (default: "+missing+")")
}

// These are the usual help texts, for PartitionFlag.Register, that say what a command does without --partition.
const (
	AllPartitions = "all"
	OnlyPartition = "the only partition; required if the queue has several"
)

// List returns the given partition as a slice of one element, or nil without the flag. The slice fits client methods
// that take an optional partition as a variadic argument.
func (f *PartitionFlag) List() []uint32 {
	if f.Number == nil {
		return nil
	}
	return []uint32{*f.Number}
}

// String implements pflag.Value.
func (f *PartitionFlag) String() string {
	if f.Number == nil {
		return ""
	}
	return strconv.FormatUint(uint64(*f.Number), 10)
}

// Set implements pflag.Value.
func (f *PartitionFlag) Set(s string) error {
	n, err := strconv.ParseUint(s, 10, 32)
	if err != nil {
		return Usagef("--partition %q: must be a number from 0", s)
	}
	p := uint32(n)
	f.Number = &p
	return nil
}

// Type implements pflag.Value.
func (f *PartitionFlag) Type() string { return "number" }
