//go:build linux

package measure

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/sqsuser"
)

// startChurn creates, uses and deletes things under ever new names.
func (s *steady) startChurn() {
	brief := newTally("brief", s.seed, 50, 5000, 1000)
	moved := newTally("moved", s.seed, 50, 500, 1000).asText()
	s.tallies = append(s.tallies, brief, moved)
	s.repeat("a short-lived tenant", 8, s.lives, func(n uint64) error { return s.tenantLife(n, brief) })
	s.repeat("a short-lived group", 2, s.lives, s.groupLife)
	s.repeat("a move task", 2, s.lives/8, func(n uint64) error { return s.moveTaskLife(n, moved) })
}

// step is one call of a life.
type step func(context.Context) error

// steps takes each step until it succeeds or is refused. A restart can leave a step's outcome unknown.
func (s *steady) steps(all ...step) (err error) {
	for i, do := range all {
		_ = rig.Poll(steadyPatience, func() error {
			if err = do(s.running); passing(err) && s.running.Err() == nil {
				return err
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("step %d: %w", i+1, err)
		}
	}
	return nil
}

// passing says whether a restart explains an error.
func passing(err error) bool {
	e := code.Of(err)
	slowWake := strings.Contains(fmt.Sprint(err), "BACKPRESSURE: the partition is cold") // as SQS says it
	return errors.Is(err, rig.ErrNotYet) || slowWake || e != nil && !code.Is(err, refusalsForRoom...) &&
		(e.Effect == code.EffectMaybe || e.Code.Info().Class == code.ClassTransient ||
			e.Code.Info().Class == code.ClassRenegotiate)
}

// gone takes the repeat of a deletion for a success.
func gone(err error) error {
	if code.Is(err, code.UnknownQueue, code.UnknownGroup) || strings.Contains(fmt.Sprint(err), "QueueDoesNotExist") {
		return nil
	}
	return err
}

// tenantLife is the life of a tenant with a token, a client, a queue and a group. The queue is deleted with messages
// in it, one of them leased.
func (s *steady) tenantLife(n uint64, a *tally) error {
	tenant, queue := fmt.Sprint("tenant-", n), fmt.Sprint("queue-", n)
	var token *tierqv1.CreateTokenResponse
	err := s.withClient(tenant, func(c *client.Client) error {
		missing := map[uint64]bool{}
		var batch []client.Message
		for range 4 {
			id, body := a.begin(s.running)
			missing[id], batch = true, append(batch, client.Message{Body: body, Key: fmt.Append(nil, id)})
		}
		return s.steps(
			func(ctx context.Context) error {
				return s.operator.PutTenant(ctx, &tierqv1.Tenant{Name: tenant, MaxBytes: 1 << 20, PublishRate: 1000})
			},
			func(ctx context.Context) (err error) {
				token, err = s.operator.CreateToken(ctx, &tierqv1.Token{Tenant: tenant, Roles: []string{"admin"}})
				return err
			},
			func(ctx context.Context) error {
				return c.EnsureQueue(ctx, queue, client.QueueSpec{Partitions: uint32(1 + n%2)})
			},
			func(ctx context.Context) error { return c.EnsureGroup(ctx, queue, steadyGroup, *s.tireless()) },
			func(ctx context.Context) error { _, err := c.Publish(ctx, queue, batch...); return err },
			func(ctx context.Context) error { return receiveAll(ctx, c, queue, a, missing) },
			func(ctx context.Context) error {
				if n%3 == 0 {
					return gone(c.DeleteGroup(ctx, queue, steadyGroup))
				}
				return nil
			},
			func(ctx context.Context) error { return gone(c.DeleteQueue(ctx, queue)) },
			func(ctx context.Context) error {
				if n%2 == 0 { // The other tokens go with their tenants.
					return s.operator.RevokeToken(ctx, token.Id)
				}
				return nil
			},
			func(ctx context.Context) error { return s.operator.DeleteTenant(ctx, tenant) },
		)
	})
	s.lived.Add(1)
	return err
}

// receiveAll returns rig.ErrNotYet until no message is missing. It acks all but the first message of a receive.
func receiveAll(ctx context.Context, c *client.Client, queue string, a *tally, missing map[uint64]bool) error {
	got, err := c.Receive(ctx, queue, steadyGroup, client.ReceiveOptions{Max: 10, Wait: time.Second})
	for i, d := range got {
		id, err := a.read(d.Body)
		if err != nil {
			return err
		}
		a.end(id)
		if delete(missing, id); i > 0 {
			_, _ = c.Ack(ctx, queue, steadyGroup, d.Receipt) // the queue goes anyway
		}
	}
	if err == nil && len(missing) > 0 {
		return fmt.Errorf("%w: messages %v are missing", rig.ErrNotYet, missing)
	}
	return err
}

// groupLife is the life of a group in a queue that stays. The group is deleted while it holds leases.
func (s *steady) groupLife(n uint64) error {
	queue, group := [...]string{"log", "expiring"}[n%2], fmt.Sprint("group-", n)
	return s.steps(
		func(ctx context.Context) error { return s.operator.EnsureGroup(ctx, queue, group, client.GroupSpec{}) },
		func(ctx context.Context) error {
			options := client.ReceiveOptions{Max: 5, Wait: client.NoWait, Consumer: fmt.Sprint("consumer-", n)}
			_, err := s.operator.Receive(ctx, queue, group, options)
			return err
		},
		func(ctx context.Context) error { return gone(s.operator.DeleteGroup(ctx, queue, group)) },
	)
}

// moveTaskLife is the life of two SQS queues, and of a task that moves a message between them.
func (s *steady) moveTaskLife(n uint64, a *tally) error {
	dead := sqsuser.Queue{User: s.sqs, Name: fmt.Sprint("dead-", n)}
	live := sqsuser.Queue{User: s.sqs, Name: fmt.Sprint("live-", n)}
	arn := func(q sqsuser.Queue) string { return "arn:aws:sqs:us-east-1:000000000000:" + q.Name }
	call := func(action string, in object) step {
		return func(context.Context) error { return s.sqs.Try(action, in, nil) }
	}
	id, body := a.begin(s.running)
	policy := fmt.Sprintf(`{"deadLetterTargetArn":%q,"maxReceiveCount":1000}`, arn(dead))
	return s.steps(
		call("CreateQueue", object{"QueueName": dead.Name}),
		call("CreateQueue", object{"QueueName": live.Name, "Attributes": object{"RedrivePolicy": policy}}),
		call("SendMessage", object{"QueueUrl": dead.Name, "MessageBody": string(body)}),
		func(context.Context) error {
			err := s.sqs.Try("StartMessageMoveTask", object{"SourceArn": arn(dead), "DestinationArn": arn(live)}, nil)
			if err != nil && strings.Contains(err.Error(), "already a task running") {
				return nil
			}
			return err
		},
		func(context.Context) error {
			got, err := live.TryReceive(1, 1, int(s.lease.Seconds()))
			if err == nil && (len(got) == 0 || got[0].Body != string(body)) {
				return fmt.Errorf("%w: message %d is not moved: %v", rig.ErrNotYet, id, got)
			}
			a.end(id)
			return err
		},
		func(context.Context) error { return gone(s.sqs.Try("DeleteQueue", object{"QueueUrl": live.Name}, nil)) },
		func(context.Context) error { return gone(s.sqs.Try("DeleteQueue", object{"QueueUrl": dead.Name}, nil)) },
	)
}
