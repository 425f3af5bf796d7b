package sqs

import (
	"context"
	"strconv"

	"github.com/tierq/tierq/node/internal/sqs/wire"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// addCounts adds the three approximate numbers from the account of g, which may be nil. As on AWS, a message behind
// another one of its message group counts as visible. Letters that their dead-letter queue does not take count as not
// visible, because no other figure of SQS has them.
func (c *call) addCounts(ctx context.Context, q *tierqv1.Queue, g *tierqv1.Group, values wire.Pairs) error {
	a := g.GetAccount()
	if a == nil {
		var err error
		if a, err = c.accountWithoutHome(ctx, q, g); err != nil {
			return err
		}
	}
	hidden := a.InFlight + a.Retrying
	if g.GetParked() != nil {
		hidden += g.GetExports()
	}
	values[countVisible] = strconv.FormatUint(a.Ready+a.Blocked, 10)
	values[countHidden] = strconv.FormatUint(hidden, 10)
	values[countDelayed] = strconv.FormatUint(a.Delayed, 10)
	return nil
}

// accountWithoutHome serves a queue whose group the first receive will create, and hosts that tell no account.
func (c *call) accountWithoutHome(ctx context.Context, q *tierqv1.Queue,
	g *tierqv1.Group) (*tierqv1.GroupAccount, error) {
	a := &tierqv1.GroupAccount{InFlight: g.GetInFlight()}
	if q.GetDelayed() > 0 { // That figure includes the messages that are due.
		list, err := ask(ctx, c.Services.Admin.ListDelayed,
			&tierqv1.ListDelayedRequest{Queue: q.GetName(), Limit: 1, Count: true})
		if err != nil {
			return nil, err
		}
		a.Delayed = list.GetNotDue()
	}
	unfinished := q.GetMessages()
	if g != nil {
		unfinished = g.GetUnfinished()
	}
	a.Ready = unfinished - min(unfinished, a.InFlight+a.Delayed)
	return a, nil
}
