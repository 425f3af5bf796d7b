package sqs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/sqs/wire"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const maxAllowedSources = 10

// redrive is the attribute RedrivePolicy. Clients give the count as a number or as a string.
type redrive struct {
	ARN   string      `json:"deadLetterTargetArn"`
	Count json.Number `json:"maxReceiveCount"`
}

func parseRedrive(value string) (r redrive, deadLetterQueue string, count uint32, err error) {
	if len(value) > maxPolicyBytes || json.Unmarshal([]byte(value), &r) != nil {
		return r, "", 0, wire.InvalidValue(redrivePolicy, value,
			"Redrive policy is not a JSON map of a deadLetterTargetArn and a number as maxReceiveCount.")
	}
	deadLetterQueue, isARN := nameOfARN(r.ARN)
	n, _ := r.Count.Int64()
	switch {
	case !isARN || !isText(r.ARN):
		err = wire.InvalidValue(redrivePolicy, value, "deadLetterTargetArn must be the ARN of a queue.")
	case n < 1 || n > queue.MaxAttempts:
		err = wire.InvalidValue(redrivePolicy, value, "Invalid value for maxReceiveCount: "+wire.Clip(r.Count)+
			", valid values are from 1 to 1000 both inclusive.")
	default:
		return r, deadLetterQueue, uint32(n), nil
	}
	return r, "", 0, err
}

func normalRedrive(value string) (string, error) {
	if value == "{}" {
		return "", nil
	}
	r, _, _, err := parseRedrive(value)
	if err != nil {
		return "", err
	}
	return compact(r), nil
}

// redriveOf words a group's policy as a RedrivePolicy, or "" if no number of receives moves a message. The label only
// supplies the client's spelling of the ARN.
func (c *call) redriveOf(q target, g *tierqv1.GroupConfig) string {
	name := redriveTarget(g)
	if name == "" {
		return ""
	}
	r, labelled, _, _ := parseRedrive(q.attribute(redrivePolicy))
	if labelled != name {
		r.ARN = c.arnOf(name)
	}
	r.Count = json.Number(strconv.FormatUint(uint64(g.GetMaxAttempts()), 10))
	return compact(r)
}

// redriveTarget returns the queue that gets a group's messages after too many receives, or "".
func redriveTarget(g *tierqv1.GroupConfig) string {
	if g.GetUnlimitedAttempts() {
		return ""
	}
	return g.GetDeadLetterQueue()
}

// deadLetterQueue returns the name in the label of the queue's RedrivePolicy, or "".
func (q target) deadLetterQueue() string {
	policy := q.attribute(redrivePolicy)
	if policy == "" {
		return ""
	}
	_, name, _, _ := parseRedrive(policy)
	return name
}

// allowance is the attribute RedriveAllowPolicy.
type allowance struct {
	Permission string   `json:"redrivePermission"`
	Sources    []string `json:"sourceQueueArns,omitempty"`
}

func normalAllow(value string) (string, error) {
	var a allowance
	valid := len(value) <= maxPolicyBytes && json.Unmarshal([]byte(value), &a) == nil
	switch a.Permission {
	case "allowAll", "denyAll":
		valid = valid && len(a.Sources) == 0
	case "byQueue":
		valid = valid && len(a.Sources) >= 1 && len(a.Sources) <= maxAllowedSources
	default:
		valid = false
	}
	if normal := compact(a); valid && isText(normal) {
		return normal, nil
	}
	return "", wire.InvalidValue(redriveAllow, value,
		"redrivePermission must be allowAll, denyAll, or byQueue with 1 to 10 sourceQueueArns.")
}

// allows reports whether a queue may name q as its dead-letter queue.
func (q target) allows(source string) bool {
	var a allowance
	if json.Unmarshal([]byte(q.attribute(redriveAllow)), &a) != nil {
		return true // q has no such policy.
	}
	return a.Permission == "allowAll" ||
		slices.ContainsFunc(a.Sources, func(arn string) bool { return nameIn(arn) == source })
}

// checkRedrive checks the dead-letter queue that changes name. TierQ itself refuses a longer ring of such queues.
func (c *call) checkRedrive(ctx context.Context, source string, fifo bool, ch changes) error {
	policy := ch[redrivePolicy]
	if policy == "" {
		return nil
	}
	_, name, _, _ := parseRedrive(policy)
	if err := api.Permit(ctx, redrivePolicy, produce, name); err != nil {
		return err
	}
	dead, err := c.find(ctx, name)
	var reason string
	switch {
	case name == source:
		reason = "A queue cannot be its own dead-letter queue."
	case isFault(err, wire.QueueDoesNotExist):
		reason = "Dead letter target does not exist."
	case err != nil:
		return err
	case dead.fifo() != fifo:
		reason = "Dead-letter queue must be same type of queue as the source."
	case !dead.allows(source):
		reason = "The RedriveAllowPolicy of the dead-letter queue does not allow this queue."
	default:
		return nil
	}
	return wire.InvalidValue(redrivePolicy, policy, reason)
}

func isFault(err error, kind wire.Kind) bool {
	fault, ok := errors.AsType[*wire.Fault](err)
	return ok && fault.Kind == kind
}

// sourcesOf returns the names of the queues whose RedrivePolicy names a queue.
func (c *call) sourcesOf(ctx context.Context, name string) ([]string, error) {
	// A read of every queue's group would wake all partitions. A label misses changes by other clients, and the hosts'
	// reports are some seconds old, so the group is read if the two disagree.
	reported, err := c.Policies(ctx, api.DefaultGroup)
	if err != nil {
		return nil, err
	}
	var failure error
	names, err := c.namesOf(ctx, func(q target) bool {
		labelled := q.deadLetterQueue() == name
		if labelled == (redriveTarget(reported[q.Name]) == name) || failure != nil {
			return labelled
		}
		groups, err := c.groupsOf(ctx, q.Name)
		if refused(err, code.UnknownQueue) {
			return false
		}
		failure = err
		if g := defaultGroupIn(groups); g != nil {
			return redriveTarget(g.GetConfig()) == name
		}
		return labelled
	})
	return names, cmp.Or(err, failure)
}

func (c *call) listSources(ctx context.Context) (any, error) {
	q, err := c.currentQueue(ctx)
	if err != nil {
		return nil, err
	}
	names, err := c.sourcesOf(ctx, q.Name)
	if err != nil {
		return nil, err
	}
	page, err := c.pageOf(slices.DeleteFunc(names, func(name string) bool { return !c.caller.Grants.Show(name) }))
	return &wire.SourceList{URLs: append([]string{}, page.URLs...), NextToken: page.NextToken}, err
}
