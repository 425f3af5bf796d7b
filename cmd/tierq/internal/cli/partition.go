package cli

import (
	"strconv"

	"github.com/spf13/cobra"
)

// PartitionFlag is --partition of a command.
type PartitionFlag struct{ Number *uint32 }

// Register adds the flag; without it the command means what missing says.
func (f *PartitionFlag) Register(c *cobra.Command, missing string) {
	c.Flags().Var(f, "partition", "partition number, from 0 (default: "+missing+")")
}

const (
	AllPartitions = "all"
	OnlyPartition = "the only partition; required if the queue has several"
)

// List is for calls that take at most one.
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
