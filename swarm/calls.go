package swarm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// MaxCallBytes bounds a request or a response between two Auditors.
const MaxCallBytes = 32 << 20

const (
	callTimeout = 5 * time.Second
	// progressWait is how long a replica holds a request for a stage that is not done.
	progressWait = 500 * time.Millisecond
)

// The operations, requests and responses are part of the format (FORMAT.md#calls-of-a-round).
const (
	opWant         = "want"
	opDigest       = "digest"
	opInspect      = "inspect"
	opKeep         = "keep"
	opNodes        = "nodes"
	opPage         = "page"
	opValues       = "values"
	opConclude     = "conclude"
	opSaveEvidence = "save_evidence"
	opLoadEvidence = "load_evidence"
	opCompareCold  = "compare_cold"
)

type request struct {
	Op      string `json:"op"`
	Shard   uint64 `json:"shard,omitempty"`
	Replica uint64 `json:"replica,omitempty"`
	Round   uint64 `json:"round,omitempty"`
	Index   uint64 `json:"index,omitempty"`

	Shards     []uint64  `json:"shards,omitempty"`
	Root       string    `json:"root,omitempty"`
	Invariants bool      `json:"invariants,omitempty"`
	Level      int       `json:"level,omitempty"`
	Nodes      []uint64  `json:"nodes,omitempty"`
	Bucket     uint64    `json:"bucket,omitempty"`
	From       []byte    `json:"from,omitempty"`
	Keys       [][]byte  `json:"keys,omitempty"`
	Report     *Report   `json:"report,omitempty"`
	Heal       heal      `json:"heal,omitzero"`
	Evidence   *Evidence `json:"evidence,omitempty"`
}

type response struct {
	Error string `json:"error,omitempty"`

	// Finding is nil while a stage is not done. Behind counts the entries that the replica has to apply first.
	Finding   *finding `json:"finding,omitempty"`
	Behind    uint64   `json:"behind,omitempty"`
	ReadBytes uint64   `json:"read_bytes,omitempty"`
	SizeBytes uint64   `json:"size_bytes,omitempty"`
	Past      past     `json:"past,omitzero"`

	Nodes    map[uint64]string `json:"nodes,omitempty"`
	Page     []keyHash         `json:"page,omitempty"`
	Next     []byte            `json:"next,omitempty"`
	Sides    []Side            `json:"sides,omitempty"`
	Evidence *Evidence         `json:"evidence,omitempty"`
}

var (
	errClosed    = errors.New("the host is stopping")
	errNoReplica = errors.New("the replica does not run")
	errMalformed = errors.New("this version does not understand the request")
)

// call asks a host, which may be this host.
func (a *Auditor) call(ctx context.Context, host uint64, q request, timeout time.Duration) (response, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	raw, err := json.Marshal(q)
	if err != nil {
		return response{}, err
	}
	if host == a.opts.Self {
		raw, err = a.Serve(ctx, raw)
	} else {
		raw, err = a.host.Call(ctx, host, raw)
	}
	var out response
	if err == nil {
		err = json.Unmarshal(raw, &out)
	}
	if err == nil && out.Error != "" {
		err = errors.New(out.Error)
	}
	return out, err
}

// Serve answers a request that Host.Call has carried here.
func (a *Auditor) Serve(ctx context.Context, raw []byte) ([]byte, error) {
	var q request
	if err := json.Unmarshal(raw, &q); err != nil {
		return nil, fmt.Errorf("decode a request: %w", err)
	}
	out, err := a.answer(ctx, &q)
	if err != nil {
		out = response{Error: clip(err.Error())}
	}
	return json.Marshal(out)
}

func (a *Auditor) answer(ctx context.Context, q *request) (out response, err error) {
	if !a.tasks.enter() {
		return out, errClosed
	}
	defer a.tasks.leave()
	own, runs := a.host.Replica(q.Shard)
	switch {
	case q.Op == opWant:
		a.rounds.want(q.Shards)
	case q.Op == opLoadEvidence:
		out.Evidence, err = a.loadEvidence(q.Shard)
	case q.Op == opCompareCold:
		out = a.answerCold(ctx, q)
	case !runs || own.ID != q.Replica:
		err = errNoReplica
	case q.Op == opDigest || q.Op == opInspect:
		out = a.answerStage(ctx, q, own)
	case q.Op == opKeep:
		a.prover.find(q)
	case q.Op == opConclude && q.Report != nil:
		err = a.conclude(q, own)
	case q.Op == opSaveEvidence && q.Evidence != nil:
		a.saveEvidence(q.Shard, own.ID, q.Evidence)
	default:
		return a.answerDiff(q)
	}
	return out, err
}

func (a *Auditor) answerStage(ctx context.Context, q *request, own Replica) response {
	out := response{SizeBytes: own.SizeBytes, Past: a.pastOf(q.Shard, own)}
	if own.Applied < q.Index {
		out.Behind = q.Index - own.Applied
		return out
	}
	p, err := a.prover.obtain(q)
	if err != nil {
		out.Finding = new(skipped(err))
		return out
	}
	s := &p.digest
	if q.Op == opInspect {
		s = &p.inspection
		select {
		case p.inspect <- q.Invariants:
		default:
		}
	}
	select {
	case <-s.done:
		if out.Finding = &s.finding; q.Op == opDigest {
			p.told.Store(true)
		}
		// The stage may have waited for a repair, which makes the replica unproven. The verdict must know that, or it
		// could choose a falsely repaired replica to serve.
		if now, runs := a.host.Replica(q.Shard); runs && now.ID == own.ID {
			out.Past = a.pastOf(q.Shard, now)
		}
	case <-time.After(progressWait):
	case <-ctx.Done():
	}
	out.ReadBytes = p.read.Load()
	return out
}

func (a *Auditor) pastOf(shard uint64, own Replica) past {
	p := pastOf(a.records.get(shard), own)
	p.Manual = a.opts.ManualHeal
	return p
}

func (a *Auditor) answerDiff(q *request) (out response, err error) {
	switch p := a.prover.find(q); {
	case p == nil || !isClosed(p.digest.done):
		err = errPassed
	case q.Op == opNodes && q.Level > 0 && q.Level < len(levelShifts):
		out.Nodes = p.tree.children(q.Level, q.Nodes)
	case q.Op == opPage:
		out.Page, out.Next, err = p.page(q.Bucket, q.From)
	case q.Op == opValues && len(q.Keys) <= maxDifferences:
		out.Sides, err = p.values(q.Keys)
	default:
		err = errMalformed
	}
	return out, err
}
