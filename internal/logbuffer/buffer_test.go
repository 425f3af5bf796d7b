package logbuffer

import (
	"encoding/json"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/internal/faketime"
)

var trail = zap.String("event", "admin-call")

// output is a reader of the log. Each write first calls before, whose error fails the write.
type output struct {
	before func() error

	mu    sync.Mutex
	lines []logged
}

type logged struct {
	Level, Msg, Caller string
	N, Dropped         int
	Errors             int `json:"dropped_errors"`
	Records            int `json:"dropped_trail_records"`
}

func (o *output) Write(text []byte) (int, error) {
	if err := o.before(); err != nil {
		return 0, err
	}
	var l logged
	if err := json.Unmarshal(text, &l); err != nil {
		panic(err)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lines = append(o.lines, l)
	return len(text), nil
}

func (o *output) taken() []logged {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.lines
}

func blocked() (o *output, resume func()) {
	gate := make(chan struct{})
	return &output{before: func() error { <-gate; return nil }}, func() { close(gate); synctest.Wait() }
}

func slow(each time.Duration) *output {
	return &output{before: func() error { time.Sleep(each); return nil }}
}

// flood logs twice the limit.
func flood(log func(string, ...zap.Field), fields ...zap.Field) (lines int) {
	const lineBytes = 64 << 10
	fields = append(fields, zap.String("pad", strings.Repeat("x", lineBytes)))
	for ; lines < 2*MaxBytes/lineBytes; lines++ {
		log("flood", append(fields, zap.Int("n", lines))...)
	}
	return lines
}

func TestWorkingOutputHasTheLineAtOnce(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		out := slow(time.Millisecond)
		log := NewLogger(out, zap.InfoLevel, trail).With(zap.Int("n", 7))
		log.Debug("quiet")
		log.Info("said")
		log.Info("large", zap.String("pad", strings.Repeat("x", MaxBytes)))
		require.Len(t, out.taken(), 2)
		first := out.taken()[0]
		require.Equal(t, logged{Level: "info", Msg: "said", N: 7, Caller: first.Caller}, first)
		require.Contains(t, first.Caller, "buffer_test.go")
	})
}

func TestBlockedOutputDropsCountsAndTells(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		out, resume := blocked()
		log, began := NewLogger(out, zap.InfoLevel, trail), time.Now()
		lines := flood(log.Info)
		require.Equal(t, maxWait, time.Since(began), "only the first line waits")
		waiting, dropped := Of(log).Stats()
		require.EqualValues(t, lines/2-1, waiting[Other])
		require.EqualValues(t, lines, waiting[Other]+dropped[Other])

		resume()
		log.Info("later")
		got := out.taken()
		require.Len(t, got, int(waiting[Other])+2)
		for i, l := range got[:waiting[Other]] {
			require.Equal(t, i, l.N)
		}
		notice := got[len(got)-2]
		require.Equal(t, logged{Level: "warn", Msg: notice.Msg, Dropped: int(dropped[Other])}, notice)
	})
}

func TestFloodLeavesRoomForErrorsAndRecords(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		out, resume := blocked()
		defer resume()
		log := NewLogger(out, zap.InfoLevel, trail)
		flood(log.Warn)
		require.EqualValues(t, 0, droppedOf(log, Error)+droppedOf(log, Trail))
		pad := zap.String("pad", strings.Repeat("x", 1<<20))
		log.Error("failed", pad)
		log.Info("intent", trail, pad)
		waiting, _ := Of(log).Stats()
		require.EqualValues(t, []uint64{1, 1}, []uint64{waiting[Error], waiting[Trail]})
	})
}

func droppedOf(log *zap.Logger, kind Kind) uint64 {
	_, dropped := Of(log).Stats()
	return dropped[kind]
}

func TestLostRecordsAreNamed(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		out, resume := blocked()
		log := NewLogger(out, zap.InfoLevel, trail)
		lines := flood(log.Info, trail)
		resume()
		got := out.taken()
		notice, lost := got[len(got)-1], lines-(len(got)-1)
		require.Positive(t, lost)
		require.EqualValues(t, lost, droppedOf(log, Trail))
		require.Equal(t, logged{Level: "error", Msg: notice.Msg, Dropped: lost, Records: lost}, notice)
	})
}

func TestFailedWritesAreCountedAndTold(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		results := []error{io.ErrClosedPipe, io.ErrClosedPipe, nil, io.ErrClosedPipe, nil, nil}
		out := &output{before: func() (err error) { err, results = results[0], results[1:]; return err }}
		log := NewLogger(out, zap.ErrorLevel, trail)
		for range 4 { // The notice after the third line fails too.
			log.Error("failed")
			require.NoError(t, log.Sync())
		}
		got := out.taken()
		require.Len(t, got, 3)
		require.Equal(t, logged{Level: "error", Msg: got[2].Msg, Dropped: 2, Errors: 2}, got[2])
	})
}

func TestSlowOutputTakesLittleOfTheCallersTime(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		out := slow(maxWait / 2)
		log, began, waited := NewLogger(out, zap.InfoLevel, trail), time.Now(), time.Duration(0)
		for range 100 {
			at := time.Now()
			log.Info("line")
			waited += time.Since(at)
			time.Sleep(maxWait)
		}
		require.LessOrEqual(t, waited, maxWait+time.Since(began)/waitShare)
		log.Error("the last words")
		require.Len(t, out.taken(), 101, "an error has an allowance of its own")
	})
}

func TestSyncIsBounded(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		out, resume := blocked()
		log, began := NewLogger(out, zap.InfoLevel, trail), time.Now()
		require.Panics(t, func() { log.Panic("fatal") })
		require.Equal(t, syncPatience, time.Since(began))
		require.ErrorIs(t, log.Sync(), ErrBlocked)
		require.Equal(t, syncPatience, time.Since(began), "a second wait would be in vain")
		resume()
		require.NoError(t, log.Sync())
	})
}

func TestSyncWaitsForASlowOutput(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		out := slow(maxWait)
		log := NewLogger(out, zap.InfoLevel, trail)
		var callers sync.WaitGroup
		for range 10 {
			callers.Go(func() { log.Info("line") })
		}
		callers.Wait()
		require.Less(t, len(out.taken()), 10)
		require.NoError(t, log.Sync())
		require.Len(t, out.taken(), 10)
	})
}

func TestHiddenCharactersAreEscaped(t *testing.T) {
	const text = "ü\x7f\u009b\u200b\u200d\u2028\u202e\u2066\u3164\ufeff\U000e0041"
	var out strings.Builder
	log := NewLogger(&out, zap.InfoLevel, trail)
	log.With(zap.String("parent", text)).Info(text, zap.String("field", text), zap.Any("map", map[string]int{text: 1}))
	require.NoError(t, log.Sync())
	require.Regexp(t, "^[ -~ü]+\n$", out.String())
	var line struct {
		Msg, Parent, Field string
		Map                map[string]int
	}
	require.NoError(t, json.Unmarshal([]byte(out.String()), &line))
	require.Equal(t, []any{text, text, text, 1}, []any{line.Msg, line.Parent, line.Field, line.Map[text]})
}
