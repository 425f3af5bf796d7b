package node

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"reflect"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/admission"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/node/internal/sqs"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// SQSConfig tunes the SQS API. Each option is per process, so give all hosts the same.
type SQSConfig struct {
	// URL begins the queue URLs in answers, such as https://sqs.example. Defaults to the address that the client used.
	URL string `yaml:"url"`
	// FIFOPartitions is the number of partitions of a new FIFO queue whose DeduplicationScope is messageGroup.
	// Defaults to 1.
	FIFOPartitions uint32 `yaml:"fifo_partitions"`
	// WaitAfterDelete refuses to create a queue within 60 s of the deletion of one with the same name, as AWS does.
	WaitAfterDelete bool `yaml:"wait_after_delete"`
}

const maxSQSURLBytes = 512

func (c SQSConfig) problems() (problems []error) {
	u, err := url.Parse(c.URL)
	plain := err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" &&
		(&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}).String() == c.URL
	if c.URL != "" && (!plain || len(c.URL) > maxSQSURLBytes) {
		problems = append(problems, fmt.Errorf(
			"sqs.url: write an address like https://sqs.example, of at most %d bytes, without user or query",
			maxSQSURLBytes))
	}
	if c.FIFOPartitions > catalog.MaxPartitions {
		problems = append(problems,
			fmt.Errorf("sqs.fifo_partitions: %d: write 1 to %d", c.FIFOPartitions, catalog.MaxPartitions))
	}
	return problems
}

// deletions returns nil if names may be used again at once.
func (c SQSConfig) deletions() *sqs.Deletions {
	if !c.WaitAfterDelete {
		return nil
	}
	return new(sqs.Deletions)
}

// sqsFront puts the SQS API before the other handlers of the API port.
func sqsFront(n *Node, public *api.Server, gate *admission.Gate, count func(code.Code), rest http.Handler) http.Handler {
	return sqs.Front(sqs.Options{
		URL: n.cfg.SQS.URL, Signed: n.cfg.needsTokens(), FIFOPartitions: n.cfg.SQS.FIFOPartitions,
		Deletions: n.deletions, Services: public.Services(), Catalog: sqsCatalog{n.member, n.raft}, Keys: n.access,
		Tasks: n.moveTasks, Gate: gate, Policies: n.monitor.Policies, Trail: n.access.Trail,
		Seat: n.quotas.SeatReceive, CheckBrowser: n.cfg.validBrowserPolicy().Check,
		Now: n.raft.Clock().AwaitCompared, OnRefusal: count, Logger: n.log, Registerer: n.registry,
	}, rest)
}

type sqsCatalog struct {
	*fleet.Member
	raft *host.RaftHost
}

func (c sqsCatalog) Read(ctx context.Context) (*catalog.View, error) { return c.raft.ReadCatalog(ctx) }

// withSQSPolicy gives a new default group that names no option the policy of its SQS queue.
func withSQSPolicy(q catalog.Queue, r api.CreateGroup) api.CreateGroup {
	if r.Name == api.DefaultGroup && reflect.ValueOf(r.Config).IsZero() {
		r.Config, _ = sqs.DefaultGroup(q)
	}
	return r
}

// asSQSGroup completes the next policy of an SQS queue's default group.
func (n *Node) asSQSGroup(g partition.Group, next queue.GroupConfig) queue.GroupConfig {
	if g.Info().Name != api.DefaultGroup {
		return next
	}
	q, _ := n.member.View().QueueOfShard(g.Shard())
	return sqs.WithoutPolicy(q, g.Info().Config, next)
}
