package console

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// ask sends a request with headers, given as name and value in turn. The API behind the page answers 418.
func ask(method, path string, headers ...string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(method, path, nil), httptest.NewRecorder()
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	Front(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTeapot) })).
		ServeHTTP(w, r)
	return w
}

func TestRoutes(t *testing.T) {
	for _, tc := range []struct {
		method, path, accept string
		want                 int
	}{
		{"GET", "/", "text/html,*/*", http.StatusFound},
		{"GET", "/console", "*/*", http.StatusFound},
		{"GET", "/console/", "", http.StatusOK},
		{"HEAD", "/console/console.js", "", http.StatusOK},
		{"GET", "/console/missing", "", http.StatusNotFound},
		{"GET", "/console/../console.go", "", http.StatusNotFound},
		{"GET", "/", "*/*", http.StatusTeapot}, // Probes and curl get what they got without a console.
		{"POST", "/console/", "text/html", http.StatusTeapot},
		{"GET", "/v1/openapi.yaml", "text/html", http.StatusTeapot},
	} {
		w := ask(tc.method, tc.path, "Accept", tc.accept)
		require.Equal(t, tc.want, w.Code, "%s %s", tc.method, tc.path)
		if w.Code == http.StatusFound {
			require.Equal(t, "console/", w.Header().Get("Location"))
		}
	}
}

func TestEveryFileIsGuarded(t *testing.T) {
	for name := range files() {
		h := ask("GET", Path+name).Header()
		require.NotEmpty(t, h.Get("Content-Type"), name)
		require.Equal(t, "nosniff", h.Get("X-Content-Type-Options"), name)
		require.Contains(t, h.Get("Content-Security-Policy"), "default-src 'none'", name)
		require.Contains(t, h.Get("Content-Security-Policy"), "frame-ancestors 'none'", name)
		require.NotRegexp(t, `unsafe|\*|:`, h.Get("Content-Security-Policy"), name)
	}
}

func TestEncodingAndCache(t *testing.T) {
	plain := ask("GET", Path+"console.js")
	zipped := ask("GET", Path+"console.js", "Accept-Encoding", "br, gzip;q=0.5", "Range", "bytes=0-9")
	require.Equal(t, "gzip", zipped.Header().Get("Content-Encoding"))
	z, err := gzip.NewReader(zipped.Body)
	require.NoError(t, err)
	unzipped, err := io.ReadAll(z)
	require.NoError(t, err)
	require.Equal(t, plain.Body.Bytes(), unzipped)

	require.Empty(t, ask("GET", Path, "Accept-Encoding", "gzip; q=0").Header().Get("Content-Encoding"))
	tag := plain.Header().Get("ETag")
	require.Equal(t, http.StatusNotModified, ask("GET", Path+"console.js", "If-None-Match", tag).Code)
	require.Equal(t, http.StatusOK, ask("GET", Path+"console.css", "If-None-Match", tag).Code)
}

func TestPageIsSmallAndWhole(t *testing.T) {
	page := files()[""]
	size := len(page.zipped)
	links := regexp.MustCompile(`(?:src|href)="([^"]*)"`).FindAllSubmatch(page.plain, -1)
	require.NotEmpty(t, links)
	for _, link := range links {
		require.Contains(t, files(), string(link[1]))
		size += len(files()[string(link[1])].zipped)
	}
	require.Less(t, size, 150_000)
}
