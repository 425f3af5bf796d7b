package sqs

import (
	"context"
	"encoding/base64"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tierq/tierq/node/internal/sqs/wire"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const (
	maxPage = 1000
	// purgeRest is how long a queue refuses a second purge.
	purgeRest = time.Minute
)

func (c *call) getQueueURL(ctx context.Context) (any, error) {
	if c.QueueName == "" {
		return nil, wire.Missing("QueueName")
	}
	q, err := c.find(ctx, c.QueueName)
	return &wire.QueueURL{URL: c.urlOf(q.Name)}, err
}

func (c *call) listQueues(ctx context.Context) (any, error) {
	v, err := c.currentView(ctx)
	if err != nil {
		return nil, err
	}
	from, _ := base64.RawURLEncoding.DecodeString(c.NextToken) // pageOf refuses a bad token.
	var names []string
	for q := range v.QueuesFrom(c.caller.Tenant, max(c.QueueNamePrefix, string(from))) {
		if len(names) > maxPage || !strings.HasPrefix(q.Name, c.QueueNamePrefix) {
			break
		}
		if c.caller.Grants.Show(q.Name) {
			names = append(names, q.Name)
		}
	}
	page, err := c.pageOf(names)
	return &page, err
}

// namesOf returns the sorted names of the tenant's queues that are wanted.
func (c *call) namesOf(ctx context.Context, wanted func(target) bool) (names []string, _ error) {
	v, err := c.currentView(ctx)
	if err != nil {
		return nil, err
	}
	for _, q := range v.Queues(c.caller.Tenant) {
		if wanted(target{q}) {
			names = append(names, q.Name)
		}
	}
	return names, nil
}

// pageOf returns the URLs of the page that the request asks for. A token is the first name of its page.
func (c *call) pageOf(names []string) (page wire.QueueList, _ error) {
	size, err := within("MaxResults", c.MaxResults, 1, maxPage, maxPage)
	if err != nil {
		return page, err
	}
	from, err := base64.RawURLEncoding.DecodeString(c.NextToken)
	if err != nil {
		return page, wire.InvalidParameterValue.With("Invalid NextToken value.")
	}
	first, _ := slices.BinarySearch(names, string(from))
	if names = names[first:]; len(names) > int(size) {
		if c.MaxResults != nil {
			page.NextToken = base64.RawURLEncoding.EncodeToString([]byte(names[size]))
		}
		names = names[:size]
	}
	for _, name := range names {
		page.URLs = append(page.URLs, c.urlOf(name))
	}
	return page, nil
}

// within returns a number of the request, or preset if the request has none.
func within(parameter string, n *wire.Integer, low, high, preset int64) (int64, error) {
	switch {
	case n == nil:
		return preset, nil
	case int64(*n) >= low && int64(*n) <= high:
		return int64(*n), nil
	case low == 0:
		return 0, wire.InvalidValue(parameter, *n, "Must be >= 0 and <= "+strconv.FormatInt(high, 10)+", if provided.")
	}
	return 0, wire.InvalidValue(parameter, *n, mustBeBetween(low, high)+", if provided.")
}

func (c *call) deleteQueue(ctx context.Context) (any, error) {
	q, err := c.currentQueue(ctx)
	if err != nil {
		return nil, err
	}
	_, err = ask(ctx, c.Services.Queues.DeleteQueue, &tierqv1.DeleteQueueRequest{Name: q.Name})
	if refused(err, code.UnknownQueue) { // An attempt whose answer was lost has deleted the queue.
		return nil, nil
	}
	return nil, err
}

// purgeQueue notes the purge only afterwards, so that an SDK's repeat of a failed purge is not refused.
func (c *call) purgeQueue(ctx context.Context) (any, error) {
	q, err := c.currentQueue(ctx)
	if err != nil {
		return nil, err
	}
	now, err := c.Now()
	if err != nil {
		return nil, err
	}
	last, _ := strconv.ParseInt(q.Labels[purgedLabel], 10, 64)
	if time.UnixMilli(int64(now)).Sub(time.UnixMilli(last)).Abs() < purgeRest {
		return nil, wire.PurgeQueueInProgress.With(
			"Only one PurgeQueue operation on %s is allowed every 60 seconds.", q.Name)
	}
	purge := &tierqv1.PurgeQueueRequest{Queue: q.Name, All: true, OperationId: rand.Uint64()}
	if _, err := ask(ctx, c.Services.Admin.PurgeQueue, purge); err != nil {
		return nil, err
	}
	return nil, c.relabel(ctx, func(_ target, l labels) error {
		l[purgedLabel] = strconv.FormatUint(uint64(now), 10)
		return nil
	})
}
