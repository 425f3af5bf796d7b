package partition

import (
	"context"
	"slices"
	"time"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// BenchPropose is a bare loop of Enqueue commands at the leader's host, without the API and the
// batcher, for `tierq bench` to set its figures against. It stores real messages in the queue.
func (p *Partition) BenchPropose(ctx context.Context, r api.BenchPropose) (api.BenchResult, error) {
	if leader, host, _, ok := p.raft.Leader(); ok && leader != p.self {
		return api.BenchResult{}, p.fleet.Elsewhere(host, &code.Error{Code: code.StaleLeader, Effect: code.EffectNone})
	}
	if err := p.configure(ctx); err != nil {
		return api.BenchResult{}, err
	}
	pub := queue.Publish{Messages: make([]queue.Message, r.Batch)}
	body := make([]byte, r.MessageBytes)
	for i := range pub.Messages {
		pub.Messages[i].Body = body
	}
	raw, err := queue.EncodeCommand(nil, &queue.Enqueue{Stamp: p.raft.Stamp(), Publishes: []queue.Publish{pub}})
	if err != nil {
		return api.BenchResult{}, err
	}
	return p.benchLoop(ctx, raw, r)
}

// benchLoop keeps InFlight commands on their way for Duration.
func (p *Partition) benchLoop(ctx context.Context, raw []byte, r api.BenchPropose) (api.BenchResult, error) {
	type outcome struct {
		took time.Duration
		err  error
	}
	outcomes := make(chan outcome, r.InFlight)
	send := func() {
		began := time.Now()
		p.raft.ProposeAsync(raw, proposeTimeout, func(_ queue.Result, _ int, err error) { outcomes <- outcome{time.Since(began), err} })
	}
	began := time.Now()
	var took []time.Duration
	var failed error
	inFlight := 0
	for ; inFlight < r.InFlight; inFlight++ {
		send()
	}
	for inFlight > 0 {
		o := <-outcomes
		inFlight--
		if o.err != nil {
			failed = o.err
			continue
		}
		took = append(took, o.took)
		if failed == nil && ctx.Err() == nil && time.Since(began) < r.Duration {
			send()
			inFlight++
		}
	}
	if failed != nil {
		return api.BenchResult{}, failed
	}
	elapsed := time.Since(began)
	slices.Sort(took)
	return api.BenchResult{
		Commands: len(took), Messages: len(took) * r.Batch, Elapsed: elapsed, P50: took[len(took)/2], P99: took[len(took)*99/100],
	}, nil
}
