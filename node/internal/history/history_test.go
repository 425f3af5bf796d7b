package history

import (
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tierq/tierq/internal/testtier"
	_ "github.com/tierq/tierq/test/testseed"
)

var (
	start = time.Unix(1_700_000_000, 0)
	fleet = Key{Kind: Fleet}
)

func stepTime(i int) time.Time { return start.Add(time.Duration(i) * Step) }

func all(v float32) Sample { return Sample{v, v, v, v, v} }

func only(v float32) map[Key]Sample { return map[Key]Sample{fleet: all(v)} }

// fill gives the subjects of a kind with the ids below n one sample.
func fill(samples map[Key]Sample, kind Kind, n int, v Sample) map[Key]Sample {
	for id := range uint64(n) {
		samples[Key{kind, id}] = v
	}
	return samples
}

// model keeps every sample as it came.
type model map[Key][]Sample

func (m model) add(samples map[Key]Sample, skipped int) {
	for key, list := range m {
		if _, ok := samples[key]; ok {
			m[key] = append(list, slices.Repeat([]Sample{UnknownSample()}, skipped)...)
		} else {
			delete(m, key)
		}
	}
	for key, v := range samples {
		list := append(m[key], v)
		m[key] = list[max(len(list)-Steps, 0):]
	}
}

func (m model) read(key Key, newest time.Time) (s Series) {
	for _, v := range m[key] {
		s.First = newest.Add(-time.Duration(len(m[key])-1) * Step)
		s.InPerSecond, s.OutPerSecond = append(s.InPerSecond, v.InPerSecond), append(s.OutPerSecond, v.OutPerSecond)
		s.AgainPerSecond, s.Waiting = append(s.AgainPerSecond, v.AgainPerSecond), append(s.Waiting, v.Waiting)
		s.OldestAgeSeconds = append(s.OldestAgeSeconds, v.OldestAgeSeconds)
	}
	return s
}

func TestAgainstModel(t *testing.T) {
	keys := []Key{fleet, {Tenant, 0}, {Tenant, 7}, {Queue, 0}, {Queue, 7}, {Queue, math.MaxUint64}}
	rapid.Check(t, func(t *rapid.T) {
		bound := rapid.SampledFrom([]int{MaxBytes, 20_000, 9_000, 1_000}).Draw(t, "bound")
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		s, m, step := New(bound), model{}, -1
		for range rapid.IntRange(1, 12).Draw(t, "phases") {
			exist := rapid.SliceOfN(rapid.SampledFrom(keys), 0, 20).Draw(t, "keys")
			spread := rapid.SampledFrom([]int{1, 2, 3, 1000}).Draw(t, "spread")
			skipped := rapid.SampledFrom([]int{0, 0, 1, 2, 100, Steps - 2, Steps - 1, Steps, 999}).Draw(t, "skipped")
			figure := func() float32 { return float32(1 - rng.IntN(min(spread, 3)) + rng.IntN(spread)/3) }
			for range rapid.SampledFrom([]int{1, 2, 3, 50, Steps + 1}).Draw(t, "calls") {
				samples := map[Key]Sample{}
				for _, key := range exist {
					samples[key] = Sample{figure(), figure(), figure(), figure(), figure()}
				}
				step += skipped + 1
				s.Add(stepTime(step), samples)
				m.add(samples, skipped)
				skipped = 0
				require.LessOrEqual(t, s.Bytes(), bound)
				for key := range m {
					if s.isCutLocked(key) {
						require.Less(t, bound, MaxBytes)
						delete(m, key)
					}
				}
			}
			requireSame(t, s, m, keys, stepTime(step))
		}
		s.Add(stepTime(step+1), nil)
		require.Equal(t, emptyBytes, s.Bytes())
	})
}

func requireSame(t *rapid.T, s *Store, m model, sorted []Key, newest time.Time) {
	noRoom := false
	for _, key := range sorted {
		got, want := s.Read(key), m.read(key, newest)
		noRoom = noRoom || got.NoRoom
		want.NoRoom = noRoom // No subject is kept behind one that found no room.
		require.Equal(t, want, got, "%v", key)
		require.Equal(t, want.Waiting, s.Spark(key, Steps))
	}
}

func TestFiguresThatAreNoNumbers(t *testing.T) {
	s := New(MaxBytes)
	for i, v := range []float64{3, -2, math.NaN(), math.Inf(1), math.Inf(-1), -0.5, 0, math.MaxFloat32} {
		s.Add(stepTime(i), only(float32(v)))
	}
	require.Equal(t, []float32{3, -1, -1, -1, -1, -1, 0, math.MaxFloat32}, s.Read(fleet).Waiting)
}

func TestSpark(t *testing.T) {
	s := New(MaxBytes)
	for i, v := range []float32{1, 9, Unknown, Unknown, Unknown, 0, 2, 8, 3} {
		s.Add(stepTime(i), map[Key]Sample{fleet: {Waiting: v}})
	}
	require.Equal(t, []float32{9, Unknown, 0, 8}, s.Spark(fleet, 4))
	require.Equal(t, []float32{9}, s.Spark(fleet, 1))
	require.Len(t, s.Spark(fleet, 40), 9)
	require.Nil(t, s.Spark(fleet, 0))
	require.Nil(t, s.Spark(Key{Queue, 1}, 40))
}

func TestJitterMakesNoGapAndLosesNoSample(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, phase := range []time.Duration{-Step / 2, 0, Step / 2} {
		s, want := New(MaxBytes), []float32{0}
		s.Add(start, only(0))
		for i := 1; i < Steps; i++ {
			jitter := time.Duration(rng.Int64N(int64(4*time.Second))) - 2*time.Second
			s.Add(stepTime(i).Add(phase+jitter), only(float32(i)))
			want = append(want, float32(i))
		}
		require.Equal(t, want, s.Read(fleet).Waiting, "phase %v", phase)
		require.Equal(t, start, s.Read(fleet).First)
	}
}

// A process that was suspended gets its overdue tick at any moment, and the next one on time.
func TestCallsTooCloseTogether(t *testing.T) {
	s := New(MaxBytes)
	for _, second := range []time.Duration{0, 1, 49, 50, 60} {
		s.Add(start.Add(second*time.Second), only(float32(second)))
	}
	require.Equal(t, []float32{0, -1, -1, -1, -1, 49, 60}, s.Read(fleet).Waiting)
}

// withWallSet returns t as time.Now would after the wall clock was set. Package time offers no way to make one.
func withWallSet(t *testing.T, at time.Time, by time.Duration) time.Time {
	set := at
	*(*uint64)(unsafe.Pointer(&set)) += uint64(by/time.Second) << 30
	require.Zero(t, set.Sub(at), "the layout of time.Time has changed")
	require.Equal(t, by, set.Round(0).Sub(at), "the layout of time.Time has changed")
	return set
}

func TestWallClockJumps(t *testing.T) {
	s, now := New(MaxBytes), time.Now()
	for i, by := range []time.Duration{0, 48 * time.Hour, -48 * time.Hour, time.Minute} {
		s.Add(withWallSet(t, now.Add(time.Duration(i)*Step), by), only(float32(i)))
		require.Equal(t, now.Add(by).UnixMilli(), s.Read(fleet).First.UnixMilli())
	}
	require.Equal(t, []float32{0, 1, 2, 3}, s.Read(fleet).Waiting)

	s = New(MaxBytes)
	for i, step := range []int{0, -500, -499} {
		s.Add(stepTime(step), only(float32(i)))
	}
	require.Equal(t, []float32{0, 1, 2}, s.Read(fleet).Waiting, "times without a monotonic reading")
}

func heapBytes() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

func TestMemoryBound(t *testing.T) {
	testtier.Integration(t, "a large input")
	const noise = 64 << 10 // what the runtime and the test allocate meanwhile
	samples := fill(map[Key]Sample{}, Queue, 50_000, all(0))
	before := heapBytes()
	s := New(MaxBytes)
	for i := range 140 {
		// Each call follows a gap and so adds two words, which halves the calls until the series have their full size.
		s.Add(stepTime(2*i), samples)
		require.LessOrEqual(t, s.Bytes(), MaxBytes)
		if i&(i-1) == 0 || i == 139 {
			require.LessOrEqual(t, heapBytes()-before, s.Bytes()+noise, "call %d", i)
		}
	}
	require.Len(t, s.Read(Key{Queue, 4_200}).Waiting, 279)
	require.Equal(t, Series{NoRoom: true}, s.Read(Key{Queue, 49_999}))

	s.Add(stepTime(280), nil)
	require.LessOrEqual(t, heapBytes()-before, noise)
	runtime.KeepAlive(s)
	runtime.KeepAlive(samples)
}

func TestIdleQueuesCostLittle(t *testing.T) {
	const queues = 100
	s, samples := New(MaxBytes), map[Key]Sample{}
	for i := range Steps {
		s.Add(stepTime(i), fill(samples, Queue, queues, all(float32(i+1))))
	}
	require.Greater(t, s.Bytes(), queues*5*4*Steps)
	for i := range Steps {
		s.Add(stepTime(Steps+i), fill(samples, Queue, queues, all(0)))
	}
	require.Less(t, s.Bytes(), queues*250, "after an hour of rest")
	s.Add(stepTime(2*Steps+30), samples)
	require.Less(t, s.Bytes(), queues*350, "with a gap")
}

func TestTenantsTakeTheRoomOfQueues(t *testing.T) {
	s, samples := New(100_000), map[Key]Sample{}
	run := func(from, tenants int) {
		for i := from; i < from+Steps; i++ {
			v := all(float32(i))
			s.Add(stepTime(i), fill(fill(fill(samples, Queue, 20, v), Tenant, tenants, v), Fleet, 1, v))
		}
	}
	run(0, 0)
	require.Len(t, s.Read(Key{Queue, 10}).Waiting, Steps)
	run(Steps, 10)
	require.True(t, s.Read(Key{Queue, 10}).NoRoom)
	for _, key := range []Key{fleet, {Tenant, 9}, {Queue, 0}} {
		require.Len(t, s.Read(key).Waiting, Steps)
	}
	s.Add(stepTime(2*Steps), fill(map[Key]Sample{}, Queue, 20, all(5)))
	require.Equal(t, []float32{5}, s.Read(Key{Queue, 10}).Waiting, "the tenants are gone")
}

func TestConcurrentUse(t *testing.T) {
	s := New(MaxBytes)
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for range 500 {
				got := s.Read(fleet)
				assert.Equal(t, got.InPerSecond, got.Waiting)
				assert.True(t, slices.IsSorted(s.Spark(fleet, 40)))
				assert.Positive(t, s.Bytes())
			}
		})
	}
	for i := range 500 {
		s.Add(stepTime(i), only(float32(i)))
	}
	wg.Wait()
}

// BenchmarkAdd measures a step of 10,000 queues, of which 1,000 are busy.
func BenchmarkAdd(b *testing.B) {
	s, samples, i := New(MaxBytes), fill(map[Key]Sample{}, Queue, 10_000, all(0)), 0
	for ; b.Loop(); i++ {
		s.Add(stepTime(i), fill(samples, Queue, 1_000, all(float32(i))))
	}
	b.ReportMetric(float64(s.Bytes())/MaxBytes, "of-bound")
	b.ReportMetric(100*b.Elapsed().Seconds()/float64(i)/Step.Seconds(), "%core")
}
