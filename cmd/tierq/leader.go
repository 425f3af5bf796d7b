package main

import (
	"context"
	"sync"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func leaderCommand(a *app) *cobra.Command {
	return parent("leader", "show the leaders of a queue's partitions", leaderGet(a))
}

func leaderGet(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "get QUEUE",
		Short: "show each partition's leader, Raft term (LEADER_EPOCH) and quorum state; the exit code is 4 if a " +
			"partition has no leader",
		Args: queueArgs,
		RunE: a.calling(func(ctx context.Context, c *client.Client, args []string) error {
			q, err := c.DescribeQueue(ctx, args[0])
			if err != nil {
				return err
			}
			a.askLeaders(ctx, q, nil)
			t := newTable("LEADER_ID", "LEADER_EPOCH", "QUORUM_STATE", "DATA_COPIES", "PARTITION", "SHARD", "LEADER_API")
			led := len(q.Partitions) > 0
			for _, p := range q.Partitions {
				t.add(p.LeaderHost, p.LeaderEpoch, doctor.QuorumName(p.QuorumState), p.DataCopies, p.Number, p.Shard, p.LeaderApi)
				led = led && isLed(p)
			}
			if err := a.print(t); err != nil {
				return err
			}
			if !led {
				return code.New(code.NoLeader, "")
			}
			return nil
		}),
	}
}

// askLeaders completes what only a partition's leader knows: how many full replicas are in sync. It asks side by side,
// and no address that is mute. A leader that does not answer leaves the figure at 0.
func (a *app) askLeaders(ctx context.Context, q *tierqv1.Queue, mute map[string]bool) {
	led := map[string][]int{}
	for i, p := range q.Partitions {
		if p.DataCopies == 0 && p.LeaderApi != "" && isLed(p) && !mute[p.LeaderApi] {
			led[p.LeaderApi] = append(led[p.LeaderApi], i)
		}
	}
	var asking sync.WaitGroup
	for addr, partitions := range led {
		asking.Go(func() {
			_ = a.atHost(ctx, addr, func(ctx context.Context, c *client.Client) error {
				at, err := c.DescribeQueue(ctx, q.Name)
				for _, i := range partitions {
					if i < len(at.GetPartitions()) && at.Partitions[i].DataCopies != 0 {
						q.Partitions[i] = at.Partitions[i]
					}
				}
				return err
			})
		})
	}
	asking.Wait()
}
