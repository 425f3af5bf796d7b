package bare

import (
	"bufio"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"golang.org/x/sys/unix"
)

const (
	ringBytes = 64 << 20
	pageBytes = 4 << 10
)

// floor sends each batch to both other hosts, which answer with a byte after their fdatasync.
type floor struct {
	log      *ring
	received prometheus.Counter

	mu    sync.Mutex // keeps the batches in one order for all links
	links []link
}

type link struct {
	net.Conn
	flights chan *flight
}

// flight is a batch that waits for its second disk.
type flight struct {
	disks atomic.Int32
	done  func()
}

func (f *flight) saved() {
	if f.disks.Add(1) == 2 {
		f.done()
	}
}

func startFloor(id int, dir string, peers []string, received prometheus.Counter) (*floor, error) {
	log, err := newRing(filepath.Join(dir, "log"))
	if err != nil {
		return nil, err
	}
	f := &floor{log: log, received: received}
	l, err := net.Listen("tcp", peers[id])
	if err != nil {
		return nil, err
	}
	go func() {
		for range Hosts - 1 {
			c, err := l.Accept()
			check(err)
			go f.follow(c)
		}
	}()
	for i := 1; i < Hosts; i++ {
		c, err := net.Dial("tcp", peers[(id+i)%Hosts])
		for err != nil { // The benchmark limits the start.
			time.Sleep(10 * time.Millisecond)
			c, err = net.Dial("tcp", peers[(id+i)%Hosts])
		}
		f.links = append(f.links, link{c, make(chan *flight, 1<<16)})
		go f.hear(f.links[i-1])
	}
	return f, nil
}

func (*floor) open(int) error  { return nil }
func (*floor) group(byte) byte { return 0 }

func (f *floor) propose(_ byte, data []byte, alone bool, done func()) {
	b := &flight{done: done}
	f.mu.Lock()
	for _, l := range f.links {
		l.flights <- b
		_, err := (&net.Buffers{le.AppendUint32(nil, uint32(len(data))), data}).WriteTo(l.Conn)
		check(err)
	}
	f.mu.Unlock()
	if own := func() { f.log.save(data); b.saved() }; alone {
		own()
	} else {
		go own()
	}
}

// hear takes a follower's answers.
func (f *floor) hear(l link) {
	for r := bufio.NewReader(l); ; (<-l.flights).saved() {
		_, err := r.ReadByte()
		check(err)
		f.received.Inc()
	}
}

// follow saves what has arrived of a leader's batches, and answers each.
func (f *floor) follow(c net.Conn) {
	r := bufio.NewReaderSize(c, pageBytes)
	var buf []byte
	read := func(n int) []byte {
		buf = slices.Grow(buf, n)[:len(buf)+n]
		_, err := io.ReadFull(r, buf[len(buf)-n:])
		check(err)
		return buf[len(buf)-n:]
	}
	for ; ; buf = buf[:0] {
		n := 0
		for ; n == 0 || r.Buffered() > 0 && len(buf) < 2<<20; n++ {
			read(int(le.Uint32(read(4))))
		}
		f.received.Add(float64(n))
		f.log.save(buf)
		_, err := c.Write(buf[:n])
		check(err)
	}
}

// ring is a log that goes round in a file whose blocks exist. All who wait share one write and one fdatasync.
type ring struct {
	file   *os.File
	fsyncs prometheus.Counter

	mu    sync.Mutex
	next  []byte
	round int // that next belongs to

	disk    sync.Mutex
	spare   []byte
	off     int64
	written int // rounds
}

func newRing(path string) (*ring, error) {
	f, err := os.Create(path)
	// Small writes keep the file's pages small, and a later write dirties a whole page.
	for off, page := 0, make([]byte, pageBytes); off < ringBytes && err == nil; off += pageBytes {
		_, err = f.Write(page)
	}
	fsyncs := promauto.NewCounter(prometheus.CounterOpts{Name: "tierq_wal_fsync_seconds_count"})
	return &ring{file: f, fsyncs: fsyncs}, errors.Join(err, f.Sync())
}

func (r *ring) save(b []byte) {
	r.mu.Lock()
	r.next = append(r.next, b...)
	round := r.round
	r.mu.Unlock()
	r.disk.Lock()
	defer r.disk.Unlock()
	if r.written > round {
		return
	}
	r.mu.Lock()
	out := r.next
	r.next, r.round = r.spare[:0], r.round+1
	r.mu.Unlock()
	padding := -len(out) & (pageBytes - 1)
	r.spare = slices.Grow(out, padding)[:len(out)+padding]
	if r.off+int64(len(r.spare)) > ringBytes {
		r.off = 0
	}
	n, err := r.file.WriteAt(r.spare, r.off)
	check(errors.Join(err, unix.Fdatasync(int(r.file.Fd()))))
	r.fsyncs.Inc()
	r.off, r.written = r.off+int64(n), round+1
}
