// Package nodetest runs real TierQ hosts inside a test, with a clock that the test can move.
//
//	h := nodetest.New(t)
//	h.Go(func(ctx context.Context) error { return h.Client.Consume(ctx, "mail", "", handle, options) })
//	h.Client.Publish(ctx, "mail", client.Message{Body: body, Delay: time.Hour})
//	h.Advance(time.Hour)
//	h.WaitIdle("mail", "")
//
// [New] starts a single host, and [NewFleet] two full hosts and a witness. [Open] does the same for an Example or a
// TestMain. The hosts run the code of `tierq serve`, with faster elections and without TLS or tokens. Each [Fleet] has
// its own temporary directory, loopback ports and clock, so tests may run in parallel.
//
// The methods of a Fleet return no errors but for Close. They end the test with Fatal, or panic if the Fleet came from
// Open. A wait fails after 30 s. The hosts use real sockets and files, so they cannot run in a bubble of
// testing/synctest.
package nodetest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/internal/waitlock"
	"github.com/tierq/tierq/node"
	"github.com/tierq/tierq/node/internal/testseam"
	"github.com/tierq/tierq/queue/client"
)

// Fleet is one host or three in this process, and a client of them. Its methods are safe for concurrent use.
type Fleet struct {
	// Client is closed with the fleet.
	Client *client.Client
	// Addr is the API address of host 1, as host:port, for plain HTTP, an SQS client or the command line.
	Addr string
	// Addrs are the API addresses of all full hosts, for a client of your own.
	Addrs []string

	t        testing.TB // nil after Open
	log      *zap.Logger
	dir      string
	specs    []node.HostConfig
	ports    []int
	ahead    atomic.Int64 // how far Advance has moved the clock, in ns
	workers  workers
	patience time.Duration

	changing waitlock.Mutex // held while a host starts or stops, and while the clock moves
	closed   bool

	mu    sync.Mutex
	hosts map[uint64]*testseam.Host // those that run
}

// Options say what Open starts.
type Options struct {
	// Replicated starts two full hosts and a witness, as NewFleet does, in place of a single host.
	Replicated bool
	// Logger gets the log of the hosts and of the client. Defaults to none.
	Logger *zap.Logger
}

// New starts a single host, with the id 1, that ends with the test. A test that fails shows the host's warnings.
func New(t testing.TB) *Fleet {
	t.Helper()
	return openFor(t, Options{})
}

// NewFleet is New for the full hosts 1 and 2 and the witness 3. Queues work while any one of the three is stopped.
func NewFleet(t testing.TB) *Fleet {
	t.Helper()
	return openFor(t, Options{Replicated: true})
}

func openFor(t testing.TB, o Options) *Fleet {
	t.Helper()
	log := new(keptLog)
	t.Cleanup(func() { log.showIfFailed(t) })
	o.Logger = log.logger()
	f, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	f.t = t
	t.Cleanup(func() {
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	})
	return f
}

// Open starts hosts without a test, and returns when they serve. The caller must call Close.
func Open(o Options) (*Fleet, error) {
	f := &Fleet{log: o.Logger, patience: patience, hosts: map[uint64]*testseam.Host{}}
	if f.log == nil {
		f.log = zap.NewNop()
	}
	if err := f.open(o.Replicated); err != nil {
		return nil, errors.Join(fmt.Errorf("nodetest: %w", err), f.Close())
	}
	return f, nil
}

func (f *Fleet) open(replicated bool) (err error) {
	if f.dir, err = os.MkdirTemp("", "tierq-test-"); err != nil {
		return err
	}
	if err := f.planHosts(replicated); err != nil {
		return err
	}
	var ids []uint64
	for _, h := range f.specs {
		if ids = append(ids, h.ID); h.API != "" {
			f.Addrs = append(f.Addrs, h.API)
		}
	}
	f.Addr = f.Addrs[0]
	if err := f.start(ids...); err != nil {
		return err
	}
	// Short pauses let the client find a new leader, or a host that is back, as fast as the hosts do.
	f.Client, err = client.New(client.Options{
		Addrs: f.Addrs, Logger: f.log.Named("client"),
		RetryBase: 5 * time.Millisecond, RetryCap: 200 * time.Millisecond,
		ReconnectBase: 20 * time.Millisecond, ReconnectCap: 200 * time.Millisecond,
	})
	return err
}

// Close stops the workers of Go, the client and the hosts, and removes the data. It returns the errors of the workers
// too. New and NewFleet call Close at the end of the test. A second call does nothing.
func (f *Fleet) Close() error {
	f.changing.Lock()
	was := f.closed
	f.closed = true
	f.changing.Unlock()
	if was {
		return nil
	}
	defer f.freePorts()
	err := f.workers.close()
	if f.Client != nil {
		ended, cancel := context.WithCancel(context.Background())
		cancel()
		_ = f.Client.Close(ended) // Nobody can read a publish that is still buffered.
	}
	return errors.Join(err, f.killAll(), os.RemoveAll(f.dir))
}

// must ends the test, or panics, if a call has failed.
func (f *Fleet) must(call string, err error) {
	if err == nil {
		return
	}
	err = fmt.Errorf("nodetest: %s: %w", call, err)
	if f.t == nil {
		panic(err)
	}
	f.t.Helper()
	f.t.Fatal(err)
}

var errClosed = errors.New("the fleet is closed")

// change runs do while no other call starts or stops a host, or moves the clock.
func (f *Fleet) change(do func() error) error {
	f.changing.Lock()
	defer f.changing.Unlock()
	if f.closed {
		return errClosed
	}
	return do()
}
