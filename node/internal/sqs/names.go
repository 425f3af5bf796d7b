package sqs

import (
	"context"
	"regexp"
	"strings"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/sqs/wire"
	"github.com/tierq/tierq/queue"
)

// queuePath matches the path of a queue's URL.
var queuePath = regexp.MustCompile(`/[0-9]{12}/[^/]+/?$`)

// nameIn returns the last part of a queue's URL or ARN. Programs keep URLs with AWS's host, region and account.
func nameIn(address string) string {
	address = strings.TrimSuffix(address, "/")
	return address[strings.LastIndexAny(address, "/:")+1:]
}

// nameOfARN is nameIn for a text that must be the ARN of a queue.
func nameOfARN(arn string) (string, bool) {
	parts := strings.SplitN(arn, ":", 6)
	if len(parts) < 6 || parts[0] != "arn" || parts[2] != "sqs" || !catalog.ValidName(parts[5]) {
		return "", false
	}
	return parts[5], true
}

func (c *call) urlOf(name string) string {
	base := strings.TrimSuffix(c.URL, "/")
	switch {
	case base != "":
	case c.http.TLS != nil:
		base = "https://" + c.http.Host
	default:
		base = "http://" + c.http.Host
	}
	return base + "/" + c.caller.account() + "/" + name
}

func (c *call) arnOf(name string) string {
	return "arn:aws:sqs:" + c.caller.region + ":" + c.caller.account() + ":" + name
}

// target is the queue of a call.
type target struct{ catalog.Queue }

func (q target) fifo() bool { return q.Options.Ordering == queue.OrderKey }

// addressed returns the name of the queue that the request is for: by QueueUrl, or else by its path.
func (c *call) addressed() (string, error) {
	address := c.QueueURL
	if address == "" {
		if address = c.http.URL.Path; nameIn(address) == "" {
			return "", wire.Missing("QueueUrl")
		}
	}
	name := nameIn(address)
	if name == "" {
		return "", wire.InvalidAddress.With("The address %s is not valid for this endpoint.", wire.Clip(address))
	}
	return name, nil
}

// queue finds the queue of an action on messages. Its attributes may be a moment old.
func (c *call) queue(ctx context.Context) (target, error) {
	name, err := c.addressed()
	if err != nil {
		return target{}, err
	}
	if q, ok := fleet.QueueIn(ctx, c.Catalog.View(), name); ok {
		return target{q}, nil
	}
	return c.find(ctx, name)
}

// currentQueue finds the queue of a request, with every change that was answered before.
func (c *call) currentQueue(ctx context.Context) (target, error) {
	name, err := c.addressed()
	if err != nil {
		return target{}, err
	}
	return c.find(ctx, name)
}

func (c *call) find(ctx context.Context, name string) (target, error) {
	v, err := c.currentView(ctx)
	if err != nil {
		return target{}, err
	}
	q, ok := fleet.QueueIn(ctx, v, name)
	if !ok {
		return target{}, noQueue()
	}
	return target{q}, nil
}

func (c *call) currentView(ctx context.Context) (v *catalog.View, err error) {
	err = persist(ctx, func(ctx context.Context) (err error) {
		if v, err = c.Catalog.Read(ctx); err != nil {
			return err
		}
		return fleet.Outlived(ctx, v)
	})
	return v, err
}
