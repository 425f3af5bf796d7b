package sqs

import (
	"context"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/sqs/wire"
)

const (
	maxTags          = 50
	maxTagKeyRunes   = 128
	maxTagValueRunes = 256
)

func tagsIn(labels map[string]string) wire.Tags {
	tags := wire.Tags{}
	for name, value := range labels {
		if key, ok := strings.CutPrefix(name, tagPrefix); ok {
			tags[key] = value
		}
	}
	return tags
}

func addTags(l labels, tags map[string]wire.Text) error {
	for key, value := range tags {
		if key == "" || !isShortText(key, maxTagKeyRunes) || !isShortText(string(value), maxTagValueRunes) {
			return wire.InvalidValue("Tags", key, "A tag has a key of 1 to 128 characters, and a value of up to 256.")
		}
		if room := catalog.MaxLabelKeyBytes - len(tagPrefix); len(key) > room {
			return wire.InvalidValue("Tags", key, fmt.Sprintf("A tag's key has at most %d bytes: shorten it.", room))
		}
		l[tagPrefix+key] = string(value)
	}
	if len(tagsIn(l)) > maxTags {
		return wire.InvalidParameterValue.With("Too many tags added for queue: a queue has at most %d.", maxTags)
	}
	return nil
}

func isShortText(text string, runes int) bool {
	return utf8.RuneCountInString(text) <= runes && isText(text)
}

func (c *call) listTags(ctx context.Context) (any, error) {
	q, err := c.currentQueue(ctx)
	return &wire.QueueTags{Tags: tagsIn(q.Labels)}, err
}

func (c *call) tagQueue(ctx context.Context) (any, error) {
	return nil, c.relabel(ctx, func(_ target, l labels) error {
		if len(c.Tags) == 0 {
			return wire.Missing("Tags")
		}
		return addTags(l, c.Tags)
	})
}

func (c *call) untagQueue(ctx context.Context) (any, error) {
	return nil, c.relabel(ctx, func(_ target, l labels) error {
		if len(c.TagKeys) == 0 {
			return wire.InvalidParameterValue.With("Tag keys must be between 1 and 128 characters in length.")
		}
		for _, key := range c.TagKeys {
			delete(l, tagPrefix+key)
		}
		return nil
	})
}
