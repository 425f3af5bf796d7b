package admin

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"html"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/pprof/profile"

	"github.com/tierq/tierq/internal/ctxtime"
)

// mountProfiles adds the routes of net/http/pprof. That package cannot be imported: its init also publishes the routes
// on http.DefaultServeMux, which belongs to the program that embeds a host.
func mountProfiles(mux *http.ServeMux) {
	for path, serve := range map[string]http.HandlerFunc{
		"": serveNamed, "cmdline": serveCommandLine, "profile": serveCPU, "symbol": serveSymbols, "trace": serveTrace,
	} {
		mux.HandleFunc("GET "+profilesPath+path, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Content-Type-Options", "nosniff")
			w.Header().Set("Content-Type", "text/plain; charset=utf-8")
			serve(w, r)
		})
	}
}

const profilesPath = "/debug/pprof/"

// refuse answers with a text that `go tool pprof` shows.
func refuse(w http.ResponseWriter, status int, text string) {
	w.Header().Del("Content-Disposition")
	w.Header().Set("X-Go-Pprof", "1")
	http.Error(w, text, status)
}

func asDownload(w http.ResponseWriter, name string) {
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", name))
}

// number returns 0 for a parameter that is missing, or no number.
func number(r *http.Request, name string) int {
	n, _ := strconv.Atoi(r.FormValue(name))
	return n
}

func serveCommandLine(w http.ResponseWriter, _ *http.Request) {
	_, _ = io.WriteString(w, strings.Join(os.Args, "\x00"))
}

func serveCPU(w http.ResponseWriter, r *http.Request) {
	long := 30 * time.Second
	if seconds := number(r, "seconds"); seconds > 0 {
		long = time.Duration(seconds) * time.Second
	}
	record(w, r, "profile", long, pprof.StartCPUProfile, pprof.StopCPUProfile)
}

func serveTrace(w http.ResponseWriter, r *http.Request) {
	long := time.Second
	if seconds, err := strconv.ParseFloat(r.FormValue("seconds"), 64); err == nil && seconds > 0 {
		long = time.Duration(seconds * float64(time.Second))
	}
	record(w, r, "trace", long, trace.Start, trace.Stop)
}

// record runs a recorder of which the process has only one.
func record(
	w http.ResponseWriter, r *http.Request, name string, long time.Duration, start func(io.Writer) error, stop func(),
) {
	asDownload(w, name)
	if err := start(w); err != nil {
		refuse(w, http.StatusInternalServerError, fmt.Sprintf("the %s cannot start: %v", name, err))
		return
	}
	defer stop()
	ctxtime.Sleep(r.Context(), long)
}

// serveSymbols names the functions at the addresses of the query, which are joined by plus signs.
func serveSymbols(w http.ResponseWriter, r *http.Request) {
	out := bufio.NewWriter(w)
	defer out.Flush()
	fmt.Fprintln(out, "num_symbols: 1") // The tool asks only whether the number is above 0.
	for word := range strings.SplitSeq(r.URL.RawQuery, "+") {
		pc, _ := strconv.ParseUint(word, 0, 64)
		if f := runtime.FuncForPC(uintptr(pc)); f != nil {
			fmt.Fprintf(out, "%#x %s\n", pc, f.Name())
		}
	}
}

// serveNamed serves a profile of package runtime/pprof, or the list of all profiles.
func serveNamed(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, profilesPath)
	switch p := pprof.Lookup(name); {
	case name == "":
		serveIndex(w)
	case p == nil:
		refuse(w, http.StatusNotFound, "no such profile: "+profilesPath+" lists them")
	case r.FormValue("seconds") != "":
		serveChange(w, r, p)
	default:
		if name == "heap" && number(r, "gc") > 0 {
			runtime.GC()
		}
		debug := number(r, "debug")
		if debug == 0 {
			asDownload(w, name)
		}
		_ = p.WriteTo(w, debug)
	}
}

func serveIndex(w http.ResponseWriter) {
	counts := map[string]string{"cmdline": "", "profile": "", "symbol": "", "trace": ""}
	for _, p := range pprof.Profiles() {
		counts[p.Name()] = fmt.Sprintf(" (%d)", p.Count())
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	fmt.Fprintf(w, "<!doctype html>\n<title>%s</title>\n<ul>\n", profilesPath)
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		link := url.URL{Path: name, RawQuery: "debug=1"}
		fmt.Fprintf(w, "<li><a href=\"%s\">%s</a>%s\n",
			html.EscapeString(link.String()), html.EscapeString(name), counts[name])
	}
	fmt.Fprint(w, "<li><a href=\"goroutine?debug=2\">the stack of every goroutine</a>\n</ul>\n")
}

// runtimeProfiles can be subtracted from each other. A program's own profiles cannot.
var runtimeProfiles = []string{"allocs", "block", "goroutine", "goroutineleak", "heap", "mutex", "threadcreate"}

// serveChange serves what a profile gains within some seconds.
func serveChange(w http.ResponseWriter, r *http.Request, p *pprof.Profile) {
	seconds := number(r, "seconds")
	if seconds <= 0 || number(r, "debug") != 0 || !slices.Contains(runtimeProfiles, p.Name()) {
		refuse(w, http.StatusBadRequest, "seconds takes a whole number from 1, a profile of the runtime, and no debug")
		return
	}
	change, err := changeOf(r.Context(), p, time.Duration(seconds)*time.Second)
	if err != nil {
		refuse(w, http.StatusInternalServerError, err.Error())
		return
	}
	asDownload(w, p.Name()+"-delta")
	_ = change.Write(w)
}

func changeOf(ctx context.Context, p *pprof.Profile, long time.Duration) (*profile.Profile, error) {
	before, err := take(p)
	if err != nil {
		return nil, err
	}
	if ctxtime.Sleep(ctx, long) != nil {
		return nil, ctx.Err()
	}
	after, err := take(p)
	if err != nil {
		return nil, err
	}
	before.Scale(-1)
	change, err := profile.Merge([]*profile.Profile{before, after})
	if err != nil {
		return nil, err
	}
	change.TimeNanos, change.DurationNanos = after.TimeNanos, after.TimeNanos-before.TimeNanos
	return change, nil
}

func take(p *pprof.Profile) (*profile.Profile, error) {
	var raw bytes.Buffer
	if err := p.WriteTo(&raw, 0); err != nil {
		return nil, err
	}
	return profile.Parse(&raw)
}
