package usermodel

import (
	"fmt"

	"connectrpc.com/connect"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// deleteQueue is a racer's last race. Once the deletion is confirmed, no host may deliver the backlog that the race
// before has left, or confirm a publish.
func (r *racer) deleteQueue() error {
	a := r.newActor(r.random)
	r.note("race: deletion of the queue, with %d partitions", r.partitions)
	for _, t := range r.teams {
		if err := a.moveHome(t); err != nil {
			return err
		}
	}
	if _, _, err := timed(a, api.DeleteQueue, &pb.DeleteQueueRequest{Name: r.queue}); err != nil {
		return err
	}
	a.answered(true)
	r.counts.Races++
	var probes []part
	for _, host := range a.hosts {
		probes = append(probes, func(a *actor) error {
			answer, err := host.Publish(a.ctx, connect.NewRequest(
				&pb.PublishRequest{Queue: r.queue, Messages: []*pb.OutMessage{a.newEntry().out()}}))
			if err == nil && answer.Msg.Results[0].Code == 0 {
				return fmt.Errorf("not binding: the queue is deleted, and a publish is confirmed: {%v}", answer.Msg)
			}
			return nil
		})
		for _, t := range r.teams {
			probes = append(probes, func(a *actor) error {
				answer, err := host.Receive(a.ctx, connect.NewRequest(&pb.ReceiveRequest{
					Queue: r.queue, Group: t.name, Forward: true, WaitMs: new(uint32(0))}))
				if err == nil && len(answer.Msg.Messages) > 0 {
					return fmt.Errorf("not binding: the queue is deleted, and %q receives {%v}", t.name, answer.Msg)
				}
				return nil
			})
		}
	}
	return a.together(probes...)
}
