package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/tierq/tierq/test/bench/internal/bare"
)

// peer is the driver of a running system. Sync, Async and Consume are called by many goroutines. A driver may keep a
// body, and must not change it.
type peer interface {
	// Version is what the running system says of itself.
	Version() string
	// Queues makes n queues and deletes those of the row before.
	Queues(ctx context.Context, n int) error
	// Connect opens clients, each with connections of its own, in place of those of the row before.
	Connect(ctx context.Context, clients int) error
	// Sync publishes one message through the shared client and waits for its confirmation.
	Sync(ctx context.Context, queue int, body []byte) error
	// Async publishes one message through a client, or the shared one. It calls done at most once, when the message is
	// confirmed or has failed. Only the shared client's calls are timed; the others may come late. done must not block.
	Async(ctx context.Context, client, queue int, body []byte, done func(error))
	// Consume hands every message of a queue to handle and acknowledges it, until ctx ends.
	Consume(ctx context.Context, queue int, handle func(body []byte)) error
	// Close ends the clients. The servers are gone by then.
	Close()
}

// shared is the client that all rows have.
const shared = -1

// subject is the system that the ratios are about.
const subject = "tierq"

// withWitness is the subject in the layout that is recommended.
const withWitness = "2+1"

// overHTTP2 is the subject with clients that ask for no lean connection.
const overHTTP2 = "http2"

// inOneGiB is the subject with hosts that keep within 1 GiB of memory.
const inOneGiB = "1gib"

// system is a peer that can be started.
type system struct {
	// name is for flags and progress, title for the report.
	name, title string
	// about says how the system keeps messages.
	about string
	// missing says what to do if the system cannot run here, and is empty if it can.
	missing string
	// long makes the system take the long parts even if -only does not name it.
	long bool
	// forgets is set if the system keeps no backlog.
	forgets bool
	// maxBytes, if set, is its largest body. It leaves out rows with larger ones.
	maxBytes int
	// features is set if its peer is a featurePeer.
	features bool
	// start runs the system's processes on s, and returns when they serve or ctx ends.
	start func(ctx context.Context, s *servers) (peer, error)
}

func (s system) takes(part string) bool {
	switch part {
	case partShort:
		return true
	case partBacklog:
		return s.long && !s.forgets
	case partCrowd:
		return s.long
	}
	return s.long && s.features
}

// systems are all peers, in the order of the report's columns.
func systems(o *options) []system {
	const fleet, install = "3 full hosts, 3 replicas", "install it with test/bench/environment.yml, or Debian's "
	return []system{
		{name: subject, title: "TierQ", about: fleet, long: true, features: true,
			start: setup{binary: &o.tierq, tls: o.tls}.start},
		{name: withWitness, title: "TierQ 2 + 1", about: "2 full hosts and a witness, 2 replicas", features: true,
			start: setup{binary: &o.tierq, witnesses: 1, tls: o.tls}.start},
		{name: overHTTP2, title: "TierQ, HTTP/2", about: fleet + "; clients with NoUpgrade", features: true,
			start: setup{binary: &o.tierq, noUpgrade: true, tls: o.tls}.start},
		{name: inOneGiB, title: "TierQ, 1 GiB", about: fleet + "; memory_bytes: 1GiB", features: true,
			start: setup{binary: &o.tierq, config: "memory_bytes: 1GiB\n", tls: o.tls}.start},
		{name: older, title: "older TierQ", about: fleet, long: true, features: true,
			missing: unless(o.old != "", "name its binary with -old"), start: setup{binary: &o.old, tls: o.tls}.start},
		{name: "nats", title: "JetStream", about: "3 nodes, 3 replicas, sync always", long: true, start: startNATS},
		{name: "rabbit", title: "RabbitMQ", about: "3 nodes, quorum queues of 3 replicas",
			missing: unless(haveRabbit(), install+"rabbitmq-server"), start: startRabbit},
		{name: "redis", title: "Redis", about: "streams, appendfsync always; one node, no failover",
			missing: unless(haveRedis(), install+"redis-server"), start: startRedis},
		{name: bare.Engine, title: "bare engine", about: "dragonboat and TierQ's log, with no state", forgets: true,
			maxBytes: bare.MaxBodyBytes,
			start:    func(ctx context.Context, s *servers) (peer, error) { return startBare(ctx, s, bare.Engine) }},
		{name: bare.Floor, title: "floor", about: "3 processes that pass bytes and fdatasync", forgets: true,
			maxBytes: bare.MaxBodyBytes,
			start:    func(ctx context.Context, s *servers) (peer, error) { return startBare(ctx, s, bare.Floor) }},
	}
}

func unless(ok bool, text string) string {
	if ok {
		return ""
	}
	return text
}

func hasSystem(list []system, names ...string) bool {
	return slices.ContainsFunc(list, func(s system) bool { return slices.Contains(names, s.name) })
}

// chooseSystems returns the systems that only names, or all if only is empty. It leaves out those that cannot run here,
// and says so on out.
func chooseSystems(all []system, only string, out io.Writer) ([]system, error) {
	wanted := strings.FieldsFunc(only, func(r rune) bool { return r == ',' || r == ' ' })
	var names []string
	for _, s := range all {
		names = append(names, s.name)
	}
	for _, w := range wanted {
		if !slices.Contains(names, w) {
			return nil, fmt.Errorf("-only: %q is none of %s", w, strings.Join(names, ", "))
		}
	}
	var chosen []system
	for _, s := range all {
		named := slices.Contains(wanted, s.name)
		switch {
		case len(wanted) > 0 && !named:
		case s.missing != "":
			fmt.Fprintf(out, "%s is left out: %s\n", s.name, s.missing)
		default:
			s.long = s.long || named
			chosen = append(chosen, s)
		}
	}
	if len(chosen) == 0 {
		return nil, fmt.Errorf("-only: none of %q can run here", only)
	}
	return chosen, nil
}

// untilReady calls try until it succeeds or ctx ends.
func untilReady(ctx context.Context, try func() error) error {
	for {
		err := try()
		if err == nil {
			return nil
		}
		if pause(ctx, 100*time.Millisecond) != nil {
			return fmt.Errorf("%w (last: %v)", context.Cause(ctx), err)
		}
	}
}
