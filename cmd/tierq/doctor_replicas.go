package main

import (
	"cmp"
	"context"
	"slices"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// examineStanding reports what anti-entropy has found in a partition. The result is nil if the hosts do not tell.
func (d *doctor) examineStanding(ctx context.Context, c *client.Client, t target) *tierqv1.CheckStatusResponse {
	st, err := c.CheckStatus(ctx, t.queue, t.partition)
	if err != nil {
		if !code.Is(err, code.Malformed) { // Hosts of an older version run no rounds.
			d.check("standing", t.String(), false, resultWarn, "%v", err)
		}
		return nil
	}
	alarms := t.alarms(st)
	for _, alarm := range alarms {
		d.check("standing", t.String(), false, resultFail, "%s", alarm)
	}
	if len(alarms) == 0 {
		d.check("standing", t.String(), true, "", "")
	}
	for _, r := range st.Replicas {
		d.examineCatchUp(t, r.CatchUp)
		if r.Error == "" {
			d.check("checkpoints", t.String(), !r.Overdue, resultWarn,
				"the comparison of the replica on host %d is overdue (last: %s): %s says why",
				r.Host, cmp.Or(timeCell(r.ComparedUnixMs), "never"), t.command("check"))
		}
	}
	return st
}

// examineDigests compares the replicas as they are now. The replicas of a busy queue answer at different indexes, so
// the last round, which may be nil, must have found each of them equal.
func (d *doctor) examineDigests(ctx context.Context, c *client.Client, t target, last *tierqv1.CheckRound) {
	res, err := c.ShardDigest(ctx, t.queue, t.partition)
	if err != nil {
		d.check("digests", t.queue, false, resultWarn, "%v", err)
		return
	}
	equal, comparable, detail := compareDigests(res.Replicas)
	if comparable {
		d.check("digests", t.queue, equal, resultFail, "the replicas differ: %s: run %s", detail, t.command("check"))
		return
	}
	unproven := slices.ContainsFunc(res.Replicas, func(r *tierqv1.ReplicaDigest) bool {
		return r.Error != "" || ofReplica(last.GetReplicas(), r.ReplicaId).GetOutcome() != outcomeEqual
	})
	d.check("digests", t.queue, !unproven, resultWarn, "not compared, because %s: run %s", detail, t.command("check"))
}
