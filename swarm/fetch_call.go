package swarm

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// stallAfter is how long a source may send nothing while a call waits.
	stallAfter = 10 * time.Second
	// noticeWait bounds a release or a request to scrub. The end of a fetch waits for these calls.
	noticeWait = 3 * time.Second
)

// Fault says why a source is left out of a fetch.
type Fault string

// A source is told to scrub after any fault but the last two.
const (
	FaultCorrupt Fault = "corrupt" // a reply or a record fails its own checks
	FaultWrong   Fault = "wrong"   // a well-formed record is not the listed record
	FaultMissing Fault = "missing" // the lister lacks a listed record, or its list does not fit its counts
	FaultDamaged Fault = "damaged" // the source has found a bad or missing record by itself
	FaultStalled Fault = "stalled"
	FaultFailed  Fault = "failed" // a call ended with an error

	// These two values are no fault of the source.
	onlyBusy  Fault = ""
	onlyOlder Fault = "older_version"
)

var (
	errStalled = fmt.Errorf("no byte came for %v", stallAfter)
	errWrong   = errors.New("the record differs from the lister's record")
	errMissing = errors.New("the list does not fit the lister's records")
)

// sourceError is an error that another source may not have.
type sourceError struct {
	host  uint64
	fault Fault
	err   error
}

func (e *sourceError) Error() string { return fmt.Sprintf("host %d: %v", e.host, e.err) }

// blame records an error of a source, and returns a *sourceError.
func (f *fetch) blame(ctx context.Context, s *supplier, fault Fault, err error) error {
	e := &sourceError{s.host, fault, err}
	if f.roster.note(s, e) && fault != onlyBusy && fault != onlyOlder {
		f.opts.OnFault(f.Shard, s.host, fault, err)
		if fault != FaultStalled && fault != FaultFailed {
			f.notify(ctx, s, fetchRequest{op: fetchScrub})
		}
	}
	return e
}

// ask calls a source, collects the reply in into, and gives the reply's body to accept. An error is a *sourceError, or
// the cause of ctx.
func (f *fetch) ask(ctx context.Context, s *supplier, q fetchRequest, into []byte, accept func([]byte) error) error {
	reply, err := f.collect(ctx, s, q, into)
	fault := FaultFailed
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err == nil:
		if fault, err = judge(reply, accept); err == nil {
			return f.gauge.beat()
		}
	case errors.Is(err, ErrOlderVersion):
		fault = onlyOlder
	case errors.Is(err, errStalled):
		fault = FaultStalled
	}
	return f.blame(ctx, s, fault, err)
}

// judge returns a fault that counts only beside an error.
func judge(reply []byte, accept func([]byte) error) (Fault, error) {
	status, body, err := unseal(reply)
	if err != nil {
		return FaultCorrupt, err
	}
	fault := FaultFailed
	switch status {
	case statusOK:
		if err = accept(body); errors.Is(err, errWrong) {
			return FaultWrong, err
		} else if errors.Is(err, errMissing) {
			return FaultMissing, err
		}
		return FaultCorrupt, err
	case statusBusy:
		fault = onlyBusy
	case statusUnknown:
		fault = onlyOlder
	case statusDamaged:
		fault = FaultDamaged
	}
	return fault, fmt.Errorf("%.500q", body)
}

// collect takes a part of any call to the source for a sign of life, because the calls share a link.
func (f *fetch) collect(ctx context.Context, s *supplier, q fetchRequest, reply []byte) ([]byte, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	seen, silent := s.parts.Load(), time.Duration(0)
	defer repeat(ctx, beatEvery, func(context.Context) {
		if now := s.parts.Load(); now != seen {
			seen, silent = now, 0
		} else if silent += beatEvery; silent >= stallAfter {
			cancel(errStalled)
		}
	})()
	err := f.call(ctx, s, q, func(part []byte) error {
		if len(reply)+len(part) > maxReplyBytes {
			return fmt.Errorf("a reply has more than %d bytes", maxReplyBytes)
		}
		reply = append(reply, part...)
		s.parts.Add(1)
		s.bytes.Add(uint64(len(part)))
		return f.gauge.beat()
	})
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return reply, err
}

func (f *fetch) call(ctx context.Context, s *supplier, q fetchRequest, receive func([]byte) error) error {
	q.shard, q.member = f.Shard, f.opts.Self
	return f.opts.Call(ctx, s.host, q.encode(), receive)
}

// tell makes a call whose outcome does not matter.
func (f *fetch) tell(ctx context.Context, s *supplier, q fetchRequest, wait time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	_ = f.call(ctx, s, q, func([]byte) error { return nil })
}

// notify tells in the background, also after the end of ctx.
func (f *fetch) notify(ctx context.Context, s *supplier, q fetchRequest) {
	f.notices.Go(func() { f.tell(context.WithoutCancel(ctx), s, q, noticeWait) })
}
