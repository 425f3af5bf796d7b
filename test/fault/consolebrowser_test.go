//go:build linux

package fault

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"

	cdplog "github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

// lacks skips a test for want of a tool. CI sets TIERQ_TEST_BROWSER=required, so that no test is skipped unnoticed.
func lacks(t *testing.T, reason string) {
	t.Helper()
	if os.Getenv("TIERQ_TEST_BROWSER") == "required" {
		t.Fatalf("TIERQ_TEST_BROWSER is required, but %s", reason)
	}
	t.Skip(reason)
}

// needsBrowser returns the path of Chromium.
func needsBrowser(t *testing.T) string {
	t.Helper()
	needsProcesses(t)
	for _, name := range []string{"chromium", "chromium-browser"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	lacks(t, "neither chromium nor chromium-browser is on PATH")
	return ""
}

// browser is a Chromium with one tab, for the console of one host. It ends with the test.
type browser struct {
	t      *testing.T
	ctx    context.Context
	origin string
	record *browserRecord
}

// newBrowser starts a browser on an empty page. Each complaint of its record fails the test.
func newBrowser(t *testing.T, h *host) *browser {
	t.Helper()
	b := &browser{t: t, origin: "http://" + h.api}
	b.record = &browserRecord{origin: b.origin, open: map[network.RequestID]string{}, files: map[string]int{}}
	allocator, stop := chromedp.NewExecAllocator(context.Background(), browserOptions(t, h)...)
	t.Cleanup(stop)
	ctx, cancel := chromedp.NewContext(allocator, chromedp.WithListener(b.record.note), chromedp.WithErrorf(t.Logf))
	t.Cleanup(cancel)
	b.ctx = ctx
	require.NoError(t, chromedp.Do(ctx), "start Chromium")
	t.Cleanup(b.close)
	return b
}

// browserOptions keep the browser away from all hosts but h, and from the user's own files.
func browserOptions(t *testing.T, h *host) []chromedp.ExecAllocatorOption {
	home, err := os.MkdirTemp("", "tierq-browser-") // The path of t.TempDir can be too long for Chromium's socket.
	require.NoError(t, err)
	t.Cleanup(func() {
		eventually(t, stopWithin, "the browser's files are removed", func() error { return os.RemoveAll(home) })
	})
	ip, _, _ := strings.Cut(h.api, ":")
	return append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(needsBrowser(t)),
		chromedp.StartTimeout(readyWithin),
		chromedp.Env("HOME="+home, "TMPDIR="+home, "XDG_CONFIG_HOME="+home, "XDG_CACHE_HOME="+home),
		chromedp.WindowSize(1280, 900),
		chromedp.DisableGPU,
		chromedp.Flag("no-sandbox", os.Geteuid() == 0),
		chromedp.Flag("disable-quic", true),
		chromedp.Flag("disable-component-update", true),
		chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE "+ip),
	)
}

func (b *browser) close() {
	if b.t.Failed() {
		shown, err := evaluate[string](b, `() => location.href + '\n' + document.body.innerText`)
		b.t.Logf("the page (error: %v):\n%.4000s", err, shown)
	}
	for _, complaint := range b.record.takeComplaints() {
		b.t.Errorf("the browser: %s", complaint)
	}
}

var tokenPattern = regexp.MustCompile(`tierq-[0-9a-f]{64}`)

// browserRecord is what a tab has reported. Its complaints are errors and warnings of the log, among them violations
// of the Content-Security-Policy; exceptions; dialogs of scripts; other origins; and tokens in addresses.
type browserRecord struct {
	origin string

	mu         sync.Mutex
	complaints []string
	hostKilled bool                         // failed requests to origin are expected
	calls      []string                     // the methods of the API, in the order of their calls
	open       map[network.RequestID]string // requests without an end: the address of a file, or empty for a call
	files      map[string]int               // bytes on the wire, by address
}

func (r *browserRecord) note(event any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch e := event.(type) {
	case *cdplog.EventEntryAdded:
		r.noteEntryLocked(e.Entry)
	case *runtime.EventConsoleAPICalled:
		r.complainLocked("console.%s%s", e.Type, describeArgs(e.Args))
	case *runtime.EventExceptionThrown:
		r.complainLocked("exception: %s%s", e.ExceptionDetails.Text,
			describeArgs([]*runtime.RemoteObject{e.ExceptionDetails.Exception}))
	case *page.EventJavascriptDialogOpening:
		r.complainLocked("dialog: %s", e.Message)
	case *page.EventNavigatedWithinDocument:
		r.noteAddressLocked(e.URL)
	case *network.EventRequestWillBeSent:
		r.noteRequestLocked(e.RequestID, e.Request)
	case *network.EventLoadingFinished:
		if file := r.open[e.RequestID]; file != "" {
			r.files[file] = max(r.files[file], int(e.EncodedDataLength))
		}
		delete(r.open, e.RequestID)
	case *network.EventLoadingFailed:
		delete(r.open, e.RequestID)
	}
}

func (r *browserRecord) noteEntryLocked(e *cdplog.Entry) {
	expected := r.hostKilled && strings.Contains(e.Text, "net::ERR_") && strings.HasPrefix(e.URL, r.origin+"/")
	if (e.Level == "error" || e.Level == "warning") && !expected {
		r.complainLocked("%s of %s: %s %s", e.Level, e.Source, e.Text, e.URL)
	}
}

func (r *browserRecord) noteRequestLocked(id network.RequestID, request *network.Request) {
	r.noteAddressLocked(request.URL + request.URLFragment)
	r.open[id] = request.URL
	if method, ok := strings.CutPrefix(request.URL, r.origin+"/tierq.v1."); ok {
		r.calls = append(r.calls, method)
		r.open[id] = ""
	}
}

func (r *browserRecord) noteAddressLocked(address string) {
	if !strings.HasPrefix(address, r.origin+"/") {
		r.complainLocked("another origin: %s", address)
	}
	if tokenPattern.MatchString(address) {
		r.complainLocked("a token in an address: %s", address)
	}
}

func (r *browserRecord) complainLocked(format string, args ...any) {
	r.complaints = append(r.complaints, fmt.Sprintf(format, args...))
}

func describeArgs(args []*runtime.RemoteObject) (text string) {
	for _, a := range args {
		if a != nil {
			text += " " + a.Description + string(a.Value)
		}
	}
	return text
}

func (r *browserRecord) takeComplaints() (all []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	all, r.complaints = r.complaints, nil
	return all
}

func (r *browserRecord) setHostKilled(killed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hostKilled = killed
}

// traffic returns the calls so far, and the bytes of the page's files.
func (r *browserRecord) traffic() (calls []string, fileBytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range r.files {
		fileBytes += n
	}
	return append(calls, r.calls...), fileBytes
}
