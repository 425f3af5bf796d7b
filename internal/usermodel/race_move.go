package usermodel

import (
	"fmt"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// prepareMove creates a queue without groups. In the race, the operator moves one group's messages there.
func (a *actor) prepareMove() (part, error) {
	target := a.r.queue + "-target"
	_, _, err := timed(a, api.CreateQueue, &pb.CreateQueueRequest{Name: target})
	return func(a *actor) error {
		a.sleepUpTo(raceTime / 2)
		return a.move(pick(a.random, a.r.teams...), target)
	}, err
}

// move demands that each message goes either to a consumer or to the target, and that none is left when the move ends.
func (a *actor) move(from *team, target string) error {
	started, at, err := timed(a, api.StartMessageMove, &pb.StartMessageMoveRequest{
		Queue: a.r.queue, Spec: &pb.MessageMoveSpec{Group: from.name, ToQueue: target}})
	if err != nil {
		return err
	}
	var status *pb.MessageMove
	err = a.await("the move ends", func() (bool, error) {
		list, err := repeatable(&a.link, api.ListMessageMoves,
			&pb.ListMessageMovesRequest{Queue: a.r.queue, Id: started.Move.Id})
		if err == nil {
			status = list.Moves[0]
		}
		return status.GetState() == pb.MessageMoveState_MESSAGE_MOVE_STATE_COMPLETED, err
	})
	if err != nil {
		return fmt.Errorf("%w: {%v}", err, status)
	}
	at.ended = a.r.ticks.Add(1)
	arrived, err := repeatable(&a.link, api.Browse, &pb.BrowseRequest{Queue: target, Limit: page})
	if err != nil {
		return err
	}
	moved := map[string]bool{}
	for _, m := range arrived.Messages {
		moved[string(m.Body)] = true
	}
	if len(moved) != len(arrived.Messages) || uint64(len(moved)) != status.Moved {
		return fmt.Errorf("the move counts %d messages, and its target has {%v}", status.Moved, arrived)
	}
	a.expect(func(t *team, e *entry, x *expectation) {
		if t == from && moved[e.body] {
			x.unseen("it is moved")
		} else if t == from && e.stored.before(at) {
			x.bar(e, at, "a move of all messages has ended")
		}
	})
	return a.confirmed(nil)
}
