//go:build linux && (integration || examples)

package browser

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

	"github.com/tierq/tierq/test/internal/rig"
)

// Lacks skips a test for want of a tool. CI sets TIERQ_TEST_BROWSER=required, so that no test is skipped unnoticed.
func Lacks(t *testing.T, reason string) {
	t.Helper()
	if os.Getenv("TIERQ_TEST_BROWSER") == "required" {
		t.Fatalf("TIERQ_TEST_BROWSER is required, but %s", reason)
	}
	t.Skip(reason)
}

// Require returns the path of Chromium. Without Chromium, or under -short, it skips the test. It prefers the
// headless shell, which renders with the same engine but has no browser window to start and draw.
func Require(t *testing.T) string {
	t.Helper()
	rig.NeedsProcesses(t)
	for _, name := range []string{"chromium-headless-shell", "chromium", "chromium-browser"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	Lacks(t, "PATH has none of chromium-headless-shell, chromium and chromium-browser")
	return ""
}

// Browser is a Chromium with one tab, for the console of one host. It ends with the test.
type Browser struct {
	T      *testing.T
	Ctx    context.Context
	Origin string
	Record *Record
}

// New starts a browser on an empty page. Each complaint of its record fails the test.
func New(t *testing.T, h *rig.Host) *Browser {
	t.Helper()
	b := &Browser{T: t, Origin: "http://" + h.API}
	b.Record = &Record{origin: b.Origin, open: map[network.RequestID]string{}, files: map[string]int{}}
	allocator, stop := chromedp.NewExecAllocator(context.Background(), browserOptions(t, h)...)
	t.Cleanup(stop)
	ctx, cancel := chromedp.NewContext(allocator, chromedp.WithListener(b.Record.note), chromedp.WithErrorf(t.Logf))
	t.Cleanup(cancel)
	b.Ctx = ctx
	require.NoError(t, chromedp.Do(ctx), "start Chromium")
	t.Cleanup(b.close)
	return b
}

// browserOptions keep the browser away from all hosts but h, and from the user's own files.
func browserOptions(t *testing.T, h *rig.Host) []chromedp.ExecAllocatorOption {
	home, err := os.MkdirTemp("", "tierq-browser-") // The path of t.TempDir can be too long for Chromium's socket.
	require.NoError(t, err)
	t.Cleanup(func() {
		rig.Eventually(t, rig.StopWithin, "the browser's files are removed", func() error { return os.RemoveAll(home) })
	})
	ip, _, _ := strings.Cut(h.API, ":")
	return append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(Require(t)),
		chromedp.StartTimeout(rig.ReadyWithin),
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

func (b *Browser) close() {
	if b.T.Failed() {
		shown, err := Evaluate[string](b, `() => location.href + '\n' + document.body.innerText`)
		b.T.Logf("the page (error: %v):\n%.4000s", err, shown)
	}
	for _, complaint := range b.Record.TakeComplaints() {
		b.T.Errorf("the browser: %s", complaint)
	}
}

// TokenPattern matches a token of TierQ.
var TokenPattern = regexp.MustCompile(`tierq-[0-9a-f]{64}`)

// Record is what a tab has reported. Its complaints are errors and warnings of the log, among them violations
// of the Content-Security-Policy; exceptions; dialogs of scripts; other origins; and tokens in addresses.
type Record struct {
	origin string

	mu         sync.Mutex
	complaints []string
	hostKilled bool                         // failed requests to origin are expected
	calls      []string                     // the methods of the API, in the order of their calls
	open       map[network.RequestID]string // requests without an end: the address of a file, or empty for a call
	files      map[string]int               // bytes on the wire, by address
}

func (r *Record) note(event any) {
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

func (r *Record) noteEntryLocked(e *cdplog.Entry) {
	expected := r.hostKilled && strings.Contains(e.Text, "net::ERR_") && strings.HasPrefix(e.URL, r.origin+"/")
	if (e.Level == "error" || e.Level == "warning") && !expected {
		r.complainLocked("%s of %s: %s %s", e.Level, e.Source, e.Text, e.URL)
	}
}

func (r *Record) noteRequestLocked(id network.RequestID, request *network.Request) {
	r.noteAddressLocked(request.URL + request.URLFragment)
	r.open[id] = request.URL
	if method, ok := strings.CutPrefix(request.URL, r.origin+"/tierq.v1."); ok {
		r.calls = append(r.calls, method)
		r.open[id] = ""
	}
}

func (r *Record) noteAddressLocked(address string) {
	if !strings.HasPrefix(address, r.origin+"/") {
		r.complainLocked("another origin: %s", address)
	}
	if TokenPattern.MatchString(address) {
		r.complainLocked("a token in an address: %s", address)
	}
}

func (r *Record) complainLocked(format string, args ...any) {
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

// TakeComplaints returns the complaints so far, and forgets them.
func (r *Record) TakeComplaints() (all []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	all, r.complaints = r.complaints, nil
	return all
}

// SetHostKilled tells the record whether failed requests to the page's host are expected.
func (r *Record) SetHostKilled(killed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hostKilled = killed
}

// Traffic returns the calls so far, and the bytes of the page's files.
func (r *Record) Traffic() (calls []string, fileBytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range r.files {
		fileBytes += n
	}
	return append(calls, r.calls...), fileBytes
}
