package main

import (
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const singleServerText = "data_copies=1: a single server keeps every message on one disk: take backups, " +
	"or let a second full host and a witness join and run `tierq replicate`"

// examineSingle reports a partition of one replica. The row about the fleet covers the partitions of a lone host.
func (d *doctor) examineSingle(subject string, hosts []*tierqv1.Host) {
	if len(hosts) == 1 {
		return
	}
	advice := "the other hosts hold no copy:"
	if len(hosts) == 2 {
		advice = "let a third host join, and"
	}
	d.check("copies", subject, false, resultWarn, "data_copies=1: %s run `tierq replicate`", advice)
}
