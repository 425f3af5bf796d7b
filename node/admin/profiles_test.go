package admin

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	standard "net/http/pprof"
	"reflect"
	"runtime/pprof"
	"strings"
	"testing"

	"github.com/google/pprof/profile"
	"github.com/stretchr/testify/require"
)

func get(h http.Handler, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, profilesPath+path, nil))
	return w
}

var ownProfile = pprof.NewProfile("example.com/own")

// The test's import of net/http/pprof has put the standard routes on the default mux.
func TestProfilesAnswerAsTheStandardOnes(t *testing.T) {
	symbols := fmt.Sprintf("symbol?%#x+x+0+%d",
		reflect.ValueOf(get).Pointer(), reflect.ValueOf(standard.Index).Pointer())
	ours := Handler(Options{})
	for _, path := range []string{
		"", "cmdline", "symbol", symbols, "heap", "heap?gc=1", "heap?debug=1", "allocs", "goroutine?debug=2", "block",
		"mutex", "threadcreate", "nothing", "heap/more", "heap?seconds=0", "heap?seconds=x", "heap?seconds=1&debug=1",
		"trace?seconds=0.01", ownProfile.Name(), ownProfile.Name() + "?seconds=1",
	} {
		got, want := get(ours, path), get(http.DefaultServeMux, path)
		require.Equal(t, want.Code, got.Code, path)
		require.Equal(t, want.Header(), got.Header(), path)
		require.NotZero(t, got.Body.Len(), path)
		if path == "cmdline" || strings.HasPrefix(path, "symbol") {
			require.Equal(t, want.Body.String(), got.Body.String())
		}
	}
	require.Contains(t, get(ours, "").Body.String(), `href="heap?debug=1"`)
}

func TestCPUProfile(t *testing.T) {
	t.Parallel()
	require.NoError(t, pprof.StartCPUProfile(io.Discard))
	busy := get(Handler(Options{}), "profile")
	pprof.StopCPUProfile()
	require.Equal(t, http.StatusInternalServerError, busy.Code)
	require.Contains(t, busy.Body.String(), "already in use")

	p, err := profile.Parse(get(Handler(Options{}), "profile?seconds=1").Body)
	require.NoError(t, err)
	require.Equal(t, "cpu", p.PeriodType.Type)
	require.Greater(t, p.DurationNanos, int64(5e8))
}

func parked(started chan<- struct{}, end <-chan struct{}) {
	started <- struct{}{}
	<-end
}

func TestProfileOfAChangeLeavesOutWhatStays(t *testing.T) {
	t.Parallel()
	started, end := make(chan struct{}), make(chan struct{})
	defer close(end)
	go parked(started, end)
	<-started
	count := func(path string) (n int64) {
		p, err := profile.Parse(get(Handler(Options{}), path).Body)
		require.NoError(t, err)
		for _, s := range p.Sample {
			for _, l := range s.Location {
				if strings.HasSuffix(l.Line[len(l.Line)-1].Function.Name, ".parked") {
					n += s.Value[0]
				}
			}
		}
		return n
	}
	require.Positive(t, count("goroutine"))
	require.LessOrEqual(t, count("goroutine?seconds=1"), int64(0))
}
