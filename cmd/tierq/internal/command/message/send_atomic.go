package message

import (
	"context"
	"errors"
	"io"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/queue/client"
)

// maxAtomicLines is the maximum number of lines that `tierq send --atomic` accepts.
const maxAtomicLines = 8192

// conditions returns the publish options that --atomic, --partition and --expect-last select. The function in the
// argument reports whether a flag was given.
func (f *sendFlags) conditions(changed func(string) bool) client.PublishOptions {
	o := client.PublishOptions{Atomic: f.atomic, Partition: f.in.Number}
	if changed("expect-last") {
		o.ExpectedLastAddress = &f.expectLast
	}
	return o
}

// sendAtomic publishes all lines in one request: all of them are stored, or none.
func sendAtomic(ctx context.Context, a *cli.App, queue string, m client.Message, on client.PublishOptions,
	lines *lineReader) error {
	o, err := a.ClientOptions()
	if err != nil {
		return err
	}
	var msgs []client.Message
	for {
		body, err := lines.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return cli.OnCancel(err, "nothing was sent")
		}
		if len(msgs) == maxAtomicLines {
			return cli.Usagef("--atomic: %s has more than %d lines", lines.in.name, maxAtomicLines)
		}
		m.Body = body
		msgs = append(msgs, m)
	}
	if len(msgs) == 0 {
		return cli.Usagef("--atomic: %s has no line", lines.in.name)
	}
	o.FailFast, o.MaxBatchMessages, o.PublishTimeout = a.Timeout == 0, maxAtomicLines, a.TimeoutOr(sendTimeout)
	o.OnPublishRefused = noteWaits(a, o.PublishTimeout)
	return cli.WithNewClient(ctx, o, func(ctx context.Context, c *client.Client) error {
		ctx, cancel := context.WithTimeout(ctx, o.PublishTimeout)
		defer cancel()
		rs, err := c.PublishWith(ctx, queue, on, msgs...)
		if err != nil {
			return err
		}
		t := cli.NewTable("QUEUE", "ACKED", "FIRST_ADDRESS", "LAST_ADDRESS", "DUPLICATE", "DATA_COPIES", "SHARD",
			"INDEX")
		first, last := rs[0], rs[len(rs)-1]
		t.AddRow(queue, len(rs), first.Address, last.Address, last.Duplicate, last.DataCopies, last.Shard, last.Index)
		return a.PrintOne(t)
	})
}
