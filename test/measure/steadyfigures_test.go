//go:build linux

package measure

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"text/tabwriter"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/test/internal/rig"
)

// mostGrowth bounds a figure's mean over the last third of a steady run, as a multiple of the middle third's.
const mostGrowth = 1.2

// figure is what is sampled of one host, by third of the run.
type figure struct {
	name   string
	host   uint64
	sums   [3]float64
	counts [3]int
}

func (f *figure) mean(third int) float64 { return f.sums[third] / float64(f.counts[third]) }

// judge returns an error if the figure keeps growing, or if its samples cannot tell.
func (f *figure) judge() error {
	switch {
	case f.counts[1] == 0 || f.counts[2] == 0:
		return fmt.Errorf("host %d, %s: a third has no sample", f.host, f.name)
	case f.mean(2) > mostGrowth*f.mean(1):
		return fmt.Errorf("host %d, %s: grows from %.2f to %.2f", f.host, f.name, f.mean(1), f.mean(2))
	}
	return nil
}

// figures are in the order of their first samples.
type figures []*figure

func (all *figures) add(name string, host uint64, third int, value float64) {
	i := slices.IndexFunc(*all, func(f *figure) bool { return f.name == name && f.host == host })
	if i < 0 {
		i, *all = len(*all), append(*all, &figure{name: name, host: host})
	}
	(*all)[i].sums[third] += value
	(*all)[i].counts[third]++
}

func (all figures) judge() (err error) {
	for _, f := range all {
		err = errors.Join(err, f.judge())
	}
	return err
}

func (all figures) String() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "host\tfigure\tfirst third\tmiddle\tlast\tlast/middle\t")
	for _, f := range all {
		fmt.Fprintf(w, "%d\t%s\t%.2f\t%.2f\t%.2f\t%.2f\t\n",
			f.host, f.name, f.mean(0), f.mean(1), f.mean(2), f.mean(2)/f.mean(1))
	}
	_ = w.Flush()
	return b.String()
}

func TestFiguresAreJudgedByTheirLastTwoThirds(t *testing.T) {
	judge := func(thirds ...[]float64) error {
		var all figures
		for third, values := range thirds {
			all.add("level", 1, third, 7)
			for _, v := range values {
				all.add("memory", 2, third, v)
			}
		}
		return all.judge()
	}
	require.NoError(t, judge([]float64{1}, []float64{100}, []float64{120}), "the first third warms up")
	require.NoError(t, judge(nil, []float64{50, 150}, []float64{10, 200, 90}), "a peak is no growth")
	require.NoError(t, judge(nil, []float64{0}, []float64{0}))
	require.EqualError(t, judge(nil, []float64{100}, []float64{121}), "host 2, memory: grows from 100.00 to 121.00")
	require.Error(t, judge(nil, []float64{0}, []float64{1}))
	require.ErrorContains(t, judge(nil, []float64{1}, nil), "no sample")
}

// reading is one look at a running host.
type reading struct {
	series       map[string]float64 // by name with labels
	files        []string           // and folders, below the data directory
	diskBytes    int64
	catalog      *catalog.View // as the host last copied it
	catalogBytes int
}

// heapOf collects the host's garbage, and returns its heap profile.
func heapOf(h *rig.Host) ([]byte, error) { return h.Get("/debug/pprof/heap?gc=1") }

func readFigures(h *rig.Host) (r reading, err error) {
	page, err := h.Get("/metrics")
	if err != nil {
		return r, err
	}
	r.series = map[string]float64{}
	for line := range strings.Lines(string(page)) {
		if at := strings.LastIndexByte(line, ' '); at > 0 && line[0] != '#' {
			r.series[line[:at]], _ = strconv.ParseFloat(strings.TrimSpace(line[at:]), 64)
		}
	}
	_ = fs.WalkDir(os.DirFS(h.Dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil // files come and go under a running host
		}
		if info, err := d.Info(); err == nil {
			r.files = append(r.files, path)
			r.diskBytes += 512 * info.Sys().(*syscall.Stat_t).Blocks
		}
		return nil
	})
	view, err := os.ReadFile(filepath.Join(h.Dir, "catalog.copy"))
	if err != nil {
		return r, err
	}
	r.catalogBytes = catalogBytes(view)
	r.catalog, err = catalog.DecodeView(view)
	return r, err
}

// catalogBytes is the size of an encoded catalog, without the operation ids of the newest 16,384 creations.
// Those fill up to a fixed bound of 256 KiB, which a run does not reach. Ids beyond that bound would count.
func catalogBytes(view []byte) int {
	const nextQueueAt, creationBytes, keptCreations = 74, 16, 16_384 // host/FORMAT.md
	created := int(binary.BigEndian.Uint64(view[nextQueueAt:])) - 1
	return len(view) - creationBytes*min(created, keptCreations)
}

func (r reading) goroutines() float64 { return r.series["go_goroutines"] }

func (r reading) addTo(all *figures, host uint64, third int) {
	all.add("disk, MiB", host, third, float64(r.diskBytes)/(1<<20))
	all.add("files and folders", host, third, float64(len(r.files)))
	all.add("resident memory, MiB", host, third, r.series["process_resident_memory_bytes"]/(1<<20))
	all.add("heap objects, thousands", host, third, r.series["go_memstats_heap_objects"]/1000)
	all.add("goroutines", host, third, r.goroutines())
	all.add("open files", host, third, r.series["process_open_fds"])
	all.add("metric series", host, third, float64(len(r.series)))
	all.add("catalog, KiB", host, third, float64(r.catalogBytes)/(1<<10))
}

// refusals returns an error if the host has counted a refusal for want of room.
func (r reading) refusals() (err error) {
	for _, c := range refusalsForRoom {
		if n := r.series[fmt.Sprintf("tierq_refusals_total{code=%q}", c)]; n > 0 {
			err = errors.Join(err, fmt.Errorf("%v was answered %.0f times", c, n))
		}
	}
	return err
}

var (
	// seriesOfUser matches a series of a queue, a tenant or a shard, and seriesOfFleet those that always exist.
	seriesOfUser  = regexp.MustCompile(`[{,](queue|tenant|shard|shardid)="`)
	seriesOfFleet = regexp.MustCompile(`tenant="default"}|shard(id)?="1"`)
	// fileOfShard matches what a shard other than the catalog has in the data directory.
	fileOfShard = regexp.MustCompile(
		`^(checks|quarantine)/.|/snapshot-part-([02-9]|1\d)|/snapshot-([2-9]|1\d)\d*-\d+$`)
	// fileOfSweep matches the two files in which a host keeps how far its checks of cold shards are, and
	// its one record of the catalog's comparison.
	fileOfSweep = regexp.MustCompile(`^checks/(compared|scrubbed|catalog|catalog/1\.json)$`)
)

// leftovers returns an error if the host shows anything of a queue or a tenant.
func (r reading) leftovers() error {
	v := r.catalog
	if shards := v.ShardsOf(1); len(shards) != 1 || len(v.Tenants())+len(v.AccessTokens())+len(v.ActiveTasks()) > 0 {
		return fmt.Errorf("the catalog has shards %v, %d tenants, %d tokens and %d move tasks",
			shards, len(v.Tenants()), len(v.AccessTokens()), len(v.ActiveTasks()))
	}
	var left []string
	for name := range r.series {
		if seriesOfUser.MatchString(name) && (!seriesOfFleet.MatchString(name) || strings.Contains(name, `queue="`)) {
			left = append(left, name)
		}
	}
	for _, path := range r.files {
		if fileOfShard.MatchString(path) && !fileOfSweep.MatchString(path) {
			left = append(left, path)
		}
	}
	if slices.Sort(left); len(left) > 0 {
		return fmt.Errorf("%d series and files are left, first %q", len(left), left[:min(len(left), 10)])
	}
	return nil
}

// stored returns an error unless the host has partitions, and none of them but one queue's stores a message.
func (r reading) stored(but string) error {
	err := errors.New("no partition is shown")
	for name, n := range r.series {
		if !strings.HasPrefix(name, "tierq_partition_messages{") || strings.Contains(name, `queue="`+but+`"`) {
			continue
		}
		if err = nil; n > 0 {
			return fmt.Errorf("%s is %.0f", name, n)
		}
	}
	return err
}
