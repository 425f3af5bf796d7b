package wal

import (
	"slices"
	"time"

	"go.uber.org/zap"
)

// spaceInterval is how often the free space and the open files are looked at.
const spaceInterval = time.Second

// spaceLoop reports when the free space crosses the line.
func (l *Log) spaceLoop() {
	defer l.workers.Done()
	t := time.NewTicker(spaceInterval)
	defer t.Stop()
	low := l.checkSpace(false)
	for {
		select {
		case <-l.stop:
			return
		case <-t.C:
			low = l.checkSpace(low)
			l.trimFiles()
			l.dropSpares(low)
		}
	}
}

// affordable returns the size of a new file for an order. The file takes at most an eighth of the free space, unless
// a save needs more: on a full disk the store needs the rest, so that consumers can drain.
func (l *Log) affordable(o prepareOrder) int64 {
	free, err := l.fs.FreeBytes(l.o.Dir)
	if err != nil {
		return o.size // checkSpace reports the error.
	}
	return min(o.size, max(int64(free/8)/pageBytes*pageBytes, firstSegmentBytes, o.need))
}

// spareLife is how long a recycled file waits for its use.
const spareLife = 20 * time.Second

// dropSpares removes the recycled files that an idle log has not used, and all of them if the disk is low.
func (l *Log) dropSpares(low bool) {
	var unused []spare
	l.mu.Lock()
	l.spares = slices.DeleteFunc(l.spares, func(sp spare) bool {
		drop := low || time.Since(sp.since) >= spareLife
		if drop {
			unused = append(unused, sp)
		}
		return drop
	})
	l.mu.Unlock()
	for _, sp := range unused {
		if err := l.fs.Remove(sp.path); err != nil {
			l.logger.Warn("cannot remove a recycled segment", zap.String("path", sp.path), zap.Error(err))
		}
	}
}

// trimFiles closes the files of sealed segments that nobody reads, if there are many.
func (l *Log) trimFiles() {
	l.mu.Lock()
	segs := append([]*segment(nil), l.segments...)
	l.mu.Unlock()
	open := 0
	for _, s := range segs {
		if !s.isOpen() {
			continue
		}
		if open++; open <= l.o.MaxIdleFiles {
			continue
		}
		if err := s.closeIdle(); err != nil {
			l.logger.Warn("cannot close a segment", zap.String("path", s.path), zap.Error(err))
		}
	}
}

// checkSpace looks at the free space, reports a crossing from wasLow, and returns which side it is on.
func (l *Log) checkSpace(wasLow bool) bool {
	free, err := l.fs.FreeBytes(l.o.Dir)
	if err != nil {
		l.logger.Warn("cannot tell the free space of the Raft log's disk", zap.Error(err))
		return wasLow
	}
	l.metrics.freeBytes.Set(float64(free))
	low := free < l.o.LowSpaceBytes
	if low == wasLow {
		return low
	}
	l.logger.Warn("free space of the Raft log's disk crossed the line", zap.Bool("low", low),
		zap.Uint64("free_bytes", free), zap.Uint64("line_bytes", l.o.LowSpaceBytes))
	if l.o.OnSpace != nil {
		l.o.OnSpace(SpaceReport{Low: low, FreeBytes: free})
	}
	return low
}
