package node

import (
	"context"
	"slices"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// withLimits is the backend of the listeners. It adds to a Node's answers how near the host and its queues are to their
// limits, and why.
type withLimits struct{ *Node }

func (b withLimits) Fleet() api.Fleet {
	f, u := b.Node.Fleet(), processFiles.Usage()
	f.OpenFiles = api.OpenFiles{Limit: u.Limit, Advised: u.Advised, Connections: u.Clients, MaxConnections: u.MaxClients}
	return f
}

func (b withLimits) Publish(ctx context.Context, r api.Publish) (api.PublishReply, error) {
	reply, err := b.Node.Publish(ctx, r)
	return explainFull(reply, err, func() (text, commands string) {
		if _, part, gone := b.member.PartitionOf(ctx, r.Queue, r.Partition); gone == nil {
			text, commands, _ = part.Fill()
		}
		return text, commands
	})
}

// explainFull adds to a refusal for a full queue what fill says of the partition.
func explainFull(reply api.PublishReply, err error, fill func() (text, commands string)) (api.PublishReply, error) {
	full := func(m queue.MessageResult) bool { return m.Code == code.QueueFull }
	if !code.Is(err, code.QueueFull) && !slices.ContainsFunc(reply.Result.Messages, full) {
		return reply, err
	}
	reply.Full, reply.FullCommands = fill()
	if err != nil {
		err = &code.Error{
			Code: code.QueueFull, Effect: code.EffectNone, Text: reply.Full + reply.FullCommands,
			RetryAfterMs: partition.RetryAfter(code.QueueFull),
		}
	}
	return reply, err
}

func (b withLimits) DescribeQueue(ctx context.Context, name string, p api.Partition) (api.QueueInfo, error) {
	info, err := b.Node.DescribeQueue(ctx, name, p)
	for i, part := range info.Partitions {
		if p != nil && *p != part.Number {
			continue
		}
		b.member.Peek(part.Shard, func(local *partition.Partition) {
			if text, commands, nearly := local.Fill(); nearly {
				info.Partitions[i].Full = text + commands
			}
		})
	}
	return info, err
}
