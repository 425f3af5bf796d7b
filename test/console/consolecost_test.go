//go:build linux && integration

package console

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/browser"
	"github.com/tierq/tierq/test/internal/rig"
)

var consoleFlag = flag.Int("console", 0, "queues in TestConsoleCost, which does not run without")

const (
	fewQueues     = 10
	busyQueues    = 5 // each with ten messages a second
	consoleRounds = 5
	consoleWindow = time.Minute
	// consoleRest outlasts what a host keeps of a survey, and the first calls of a screen.
	consoleRest = 5 * time.Second
)

// TestConsoleCost measures how soon the overview of many queues is drawn, and what an open page costs the hosts.
func TestConsoleCost(t *testing.T) {
	if *consoleFlag == 0 {
		t.Skip("a measurement: run with -console=1000")
	}
	require.Greater(t, *consoleFlag, fewQueues, "-console")
	browser.Require(t)
	f := rig.NewFleet(t, 3, 0)
	c := f.Client(client.Options{})
	var names []string
	for i := range *consoleFlag {
		names = append(names, fmt.Sprintf("queue-%04d", i))
	}
	furnish(f, c, names[:fewQueues])
	defer trickle(t, c, names[1:1+busyQueues])()
	few, _ := loadOnce(f, fewQueues)
	furnish(f, c, names[fewQueues:])
	f.AwaitCalm()
	many, size := loadOnce(f, len(names))
	account.Measured(t, "console: one load calls the API %d times with %d queues and %d times with %d: %s",
		len(few), fewQueues, len(many), len(names), strings.Join(many, ", "))
	require.Equal(t, few, many)
	account.Measured(t, "console: the page's files take %d bytes on the wire, compressed and with headers", size)

	b := browser.New(t, f.Host(1))
	times := timeOverview(b)
	account.Measured(t, "console: the overview of %d queues is drawn after %v (median of %v)",
		len(names), account.MiddleRound(times), times)
	measurePages(f, b, names[1])
}

// furnish creates queues, each with a group, and every tenth with a backlog.
func furnish(f *rig.Fleet, c *client.Client, names []string) {
	f.CreateQueues(c, names)
	for i, name := range names {
		f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: name, Name: "workers"})
		if i%10 == 0 {
			backstage{f.T, c, name}.publish(slices.Repeat([]client.Message{{Body: make([]byte, 100)}}, 500)...)
		}
	}
}

// trickle publishes and consumes at a steady rate until stop is called.
func trickle(t *testing.T, c *client.Client, names []string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	report := func(err error) {
		if err != nil && ctx.Err() == nil {
			t.Errorf("the traffic: %v", err)
		}
	}
	for _, name := range names {
		workers.Go(func() {
			ack := func(context.Context, *client.Delivery) error { return nil }
			report(c.Consume(ctx, name, "workers", ack, client.ConsumeOptions{}))
		})
		workers.Go(func() {
			for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
				_, err := c.Publish(ctx, name, client.Message{Body: make([]byte, 100)})
				report(err)
			}
		})
	}
	return func() {
		cancel()
		workers.Wait()
	}
}

// beforeLoad runs a script in each document that the browser loads from now on.
func beforeLoad(b *browser.Browser, script string) (remove func()) {
	added, err := chromedp.Call(b.Ctx, page.AddScriptToEvaluateOnNewDocument,
		page.AddScriptToEvaluateOnNewDocumentParams{Source: script})
	require.NoError(b.T, err)
	return func() {
		_, err := chromedp.Call(b.Ctx, page.RemoveScriptToEvaluateOnNewDocument,
			page.RemoveScriptToEvaluateOnNewDocumentParams(added))
		require.NoError(b.T, err)
	}
}

// loadOnce returns the sorted calls of one load of the overview, and the bytes of the page's files. The page's long
// timers are off, so that no call is repeated and the count does not depend on time.
func loadOnce(f *rig.Fleet, queues int) (calls []string, size int) {
	f.T.Run(fmt.Sprint(queues, " queues"), func(t *testing.T) {
		b := browser.New(t, f.Host(1))
		b.Open("")
		b.See("main:has(canvas) h1", "queue")
		b.Do(chromedp.Navigate("about:blank"))
		before, _ := b.Record.Traffic()
		beforeLoad(b,
			`{const set = setTimeout; window.setTimeout = (f, ms, ...a) => ms >= 1000 ? 0 : set(f, ms, ...a)}`)
		b.Open("")
		b.See("main canvas")
		b.AwaitLoaded()
		<-time.After(consoleRest) // A late call would count too.
		calls, size = b.Record.Traffic()
		calls = slices.Sorted(slices.Values(calls[len(before):]))
	})
	return calls, size
}

// markDrawn notes the end of the first frame with the sentence, the findings and the plots.
const markDrawn = `requestAnimationFrame(function look() {
	const count = css => document.querySelectorAll(css).length;
	const drawn = count('.say h1') && count('.needs') && count('.plot canvas') >= 3 && !count('.loading');
	if (drawn) setTimeout(() => window.drawnAt = performance.now());
	else requestAnimationFrame(look);
})`

// timeOverview loads the overview with an empty cache, from hosts that have had no page for a while.
func timeOverview(b *browser.Browser) (times []time.Duration) {
	defer beforeLoad(b, markDrawn)()
	_, err := chromedp.Call(b.Ctx, network.SetCacheDisabled, network.SetCacheDisabledParams{CacheDisabled: true})
	require.NoError(b.T, err)
	for range consoleRounds {
		b.Do(chromedp.Navigate("about:blank"))
		<-time.After(consoleRest)
		b.Open("")
		ms := browser.Await(b, "the overview", `() => window.drawnAt ?? 0`, nil,
			func(ms float64) bool { return ms > 0 })
		times = append(times, time.Duration(ms)*time.Millisecond)
	}
	return times
}

// pageWork selects the stacks of a CPU profile that a page can cause: surveys, calls over HTTP/1.1, forwarded calls
// for events, and the collection of garbage.
const pageWork = `internal/monitor|tierq/node/doctor|net/http\.\(\*conn\)|ListEvents|gcBgMarkWorker`

// measurePages profiles the hosts without a page, and then with each of three screens. The whole process varies by
// more than a page costs, so the figure to read is that of pageWork.
func measurePages(f *rig.Fleet, b *browser.Browser, queue string) {
	window := func(address string) (work, whole []float64) {
		b.Do(chromedp.Navigate(address))
		<-time.After(consoleRest)
		work, whole = make([]float64, len(f.Hosts)), make([]float64, len(f.Hosts))
		var profiles sync.WaitGroup
		for i, h := range f.Hosts {
			profiles.Go(func() { work[i], whole[i] = percentOfCore(h, pageWork) })
		}
		profiles.Wait()
		return work, whole
	}
	bare, whole := window("about:blank")
	account.Measured(f.T, "console: %% of a core by host without a page: %.1f, of %.1f in all", bare, whole)
	for _, place := range []string{"", "queues", "queues/" + queue} {
		work, whole := window(b.Origin + "/console/#/" + place)
		b.SeeNone(".loading, [role=alert]")
		for i := range work {
			work[i] -= bare[i]
		}
		account.Measured(f.T, "console: %% of a core more with #/%s open at host 1: %.1f, of %.1f in all", place, work,
			whole)
	}
}

var profileSums = regexp.MustCompile(`accounting for (\d+)(?:ms)?, \S+ of (\d+)ms total`)

// percentOfCore profiles a host for one window. It returns the CPU of the stacks that match focus, and that of all.
func percentOfCore(h *rig.Host, focus string) (matching, all float64) {
	t := h.Fleet.T
	profile := fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%.0f", h.Admin, consoleWindow.Seconds())
	pprof := exec.Command("go", "tool", "pprof", "-top", "-nodefraction=0", "-unit=ms", "-focus="+focus, profile)
	pprof.Env = append(os.Environ(), "PPROF_TMPDIR="+t.TempDir())
	out, err := pprof.CombinedOutput()
	sums := profileSums.FindSubmatch(out)
	if err != nil || sums == nil {
		t.Errorf("the profile of host %d: %v\n%.1000s", h.ID, err, out)
		return 0, 0
	}
	percent := func(digits []byte) float64 {
		ms, _ := strconv.Atoi(string(digits))
		return 100 * float64(ms) / float64(consoleWindow.Milliseconds())
	}
	return percent(sums[1]), percent(sums[2])
}
