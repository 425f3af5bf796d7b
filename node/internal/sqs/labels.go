package sqs

import (
	"context"
	"maps"
	"strconv"
	"time"
)

// The labels of a queue. They are stored in the catalog and in backups; do not rename.
const (
	// attributePrefix stands before the name of each attribute that is set.
	attributePrefix = "sqs."
	tagPrefix       = "sqs.tag."
	// purgedLabel is the time of the last purge, in milliseconds.
	purgedLabel = "sqs.purged"
)

// labels is a copy of a queue's labels that is being changed.
type labels map[string]string

// set stores an attribute. The empty value unsets it.
func (l labels) set(name, value string) {
	if l[attributePrefix+name] = value; value == "" {
		delete(l, attributePrefix+name)
	}
}

func (l labels) touch() { l.set(lastModified, strconv.FormatInt(time.Now().Unix(), 10)) }

// relabel changes the labels of the call's queue. change runs again if another call has changed the labels meanwhile.
func (c *call) relabel(ctx context.Context, change func(q target, l labels) error) error {
	var proposed labels // by an attempt whose outcome is unknown
	return persist(ctx, func(ctx context.Context) error {
		q, err := c.currentQueue(ctx)
		if err != nil || proposed != nil && maps.Equal(proposed, q.Labels) {
			return err
		}
		l := labels{}
		maps.Copy(l, q.Labels)
		if err := change(q, l); err != nil || maps.Equal(l, q.Labels) {
			return err
		}
		proposed = l
		return c.Catalog.SetLabels(ctx, q.ID, q.LabelsVersion, l)
	})
}
