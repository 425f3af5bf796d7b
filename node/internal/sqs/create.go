package sqs

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tierq/tierq/node/internal/sqs/wire"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

var queueName = regexp.MustCompile(`^[A-Za-z0-9_-]+(\.fifo)?$`)

// createQueue stores the queue with its labels, and then its group. A repeat finishes a call that broke off in between.
func (c *call) createQueue(ctx context.Context) (any, error) {
	fifo := strings.EqualFold(string(c.Attributes[fifoQueue]), "true")
	if err := checkName(c.QueueName, fifo); err != nil {
		return nil, err
	}
	ch, err := changesOf(c.Attributes, fifo)
	if err != nil {
		return nil, err
	}
	isNew := false
	q, err := c.find(ctx, c.QueueName)
	if isFault(err, wire.QueueDoesNotExist) {
		if isNew, err = c.storeQueue(ctx, fifo, ch); err == nil {
			q, err = c.find(ctx, c.QueueName)
		}
	}
	if err != nil {
		return nil, err
	}
	if !isNew {
		if err := c.compare(ctx, q, fifo, ch); err != nil {
			return nil, err
		}
	}
	_, needsGroup := DefaultGroup(q.Queue)
	if needsGroup && !isNew {
		needsGroup, err = c.wantsGroup(ctx, q.Name)
	}
	if needsGroup && err == nil {
		_, err = c.ensureGroup(ctx, q.Name)
	}
	if isNew && refused(err, code.InvalidArgument, code.QuotaExceeded, code.LimitReached, code.Malformed) {
		// A refused call changes nothing. If this fails too, the queue stays without a group until a receive comes.
		_, _ = ask(ctx, c.Services.Queues.DeleteQueue, &tierqv1.DeleteQueueRequest{Name: q.Name})
	}
	return &wire.QueueURL{URL: c.urlOf(q.Name)}, err
}

func checkName(name string, fifo bool) error {
	valid := len(name) <= queue.MaxNameBytes && queueName.MatchString(name)
	switch suffixed := strings.HasSuffix(name, ".fifo"); {
	case name == "":
		return wire.Missing("QueueName")
	case fifo && !(valid && suffixed):
		return wire.InvalidParameterValue.With("The name of a FIFO queue can only include alphanumeric characters, " +
			"hyphens, or underscores, must end with .fifo suffix and be 1 to 80 in length.")
	case !fifo && (!valid || suffixed):
		return wire.InvalidParameterValue.With(
			"Can only include alphanumeric characters, hyphens, or underscores. 1 to 80 in length")
	}
	return nil
}

// storeQueue reports false if another call was first.
func (c *call) storeQueue(ctx context.Context, fifo bool, ch changes) (bool, error) {
	l := labels{}
	err := cmp.Or(ch.store(l), addTags(l, c.Tags), c.Deletions.check(c.Catalog.View(), c.caller.Tenant, c.QueueName))
	if err != nil {
		return false, err
	}
	if err := c.checkRedrive(ctx, c.QueueName, fifo, ch); err != nil {
		return false, err
	}
	l.set(created, l[attributePrefix+lastModified])
	m := &tierqv1.CreateQueueRequest{
		Name: c.QueueName, Labels: l, OperationId: rand.Uint64(),
		Options: &tierqv1.QueueOptions{TtlMs: millis(cmp.Or(ch[retentionPeriod], attributes[retentionPeriod].preset))},
	}
	if fifo {
		m.Options.Ordering = tierqv1.Ordering_ORDERING_KEY
	}
	if ch[dedupScope] == scopeGroup {
		m.Partitions = c.FIFOPartitions
	}
	resp, err := ask(ctx, c.Services.Queues.CreateQueue, m)
	if refused(err, code.QueueExistsMismatch) {
		return false, nil
	}
	return resp.GetCreated(), err
}

func millis(seconds string) uint64 {
	n, _ := strconv.ParseUint(seconds, 10, 64)
	return n * 1000
}

// compare refuses to create a queue that exists with another value for an attribute of the request.
func (c *call) compare(ctx context.Context, q target, fifo bool, ch changes) error {
	differs := func(name string) error {
		return wire.QueueNameExists.With(
			"A queue already exists with the same name and a different value for attribute %s", name)
	}
	if q.fifo() != fifo {
		return differs(fifoQueue)
	}
	names := slices.Sorted(maps.Keys(ch))
	have, err := c.valuesOf(ctx, q, names)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !sameValue(name, have[name], ch[name]) {
			return differs(name)
		}
	}
	return nil
}

// sameValue lets the ARN of a dead-letter queue have any region and account.
func sameValue(name, a, b string) bool {
	if name != redrivePolicy {
		return a == b
	}
	_, queueA, countA, _ := parseRedrive(a)
	_, queueB, countB, _ := parseRedrive(b)
	return queueA == queueB && countA == countB
}
