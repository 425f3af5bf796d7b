// Package console serves the operator's web page. The page holds no data: it calls tierq.v1 with its user's token,
// so anybody may load the files.
//
// The source is in page/. `make console` builds dist/ from it, and dist/ is committed so that Go alone builds TierQ.
package console

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"
)

// Path is where the page is served.
const Path = "/console/"

// policy lets the page load its own files and call its own host. No script can turn text into markup.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types 'none'"

var headers = map[string]string{
	"Content-Security-Policy":      policy,
	"X-Frame-Options":              "DENY",
	"X-Content-Type-Options":       "nosniff",
	"Referrer-Policy":              "same-origin",
	"Cross-Origin-Opener-Policy":   "same-origin",
	"Cross-Origin-Resource-Policy": "same-origin",
	"Cache-Control":                "no-cache", // An upgraded host must not run with the page of the old version.
	"Vary":                         "Accept-Encoding",
}

// contentTypes does not use package mime, whose answers depend on the machine's files.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".svg":  "image/svg+xml",
	".txt":  "text/plain; charset=utf-8",
}

//go:embed dist
var dist embed.FS

// Front serves the page, sends a browser at / there, and passes all other requests to next.
func Front(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name, inside := strings.CutPrefix(r.URL.Path, Path)
		switch {
		case r.Method != http.MethodGet && r.Method != http.MethodHead:
			next.ServeHTTP(w, r)
		case inside:
			serveFile(w, r, name)
		case r.URL.Path+"/" == Path, r.URL.Path == "/" && strings.Contains(r.Header.Get("Accept"), "text/html"):
			// A relative address also holds behind a proxy that adds a prefix. http.Redirect would make it absolute.
			w.Header().Set("Location", Path[1:])
			w.WriteHeader(http.StatusFound)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func serveFile(w http.ResponseWriter, r *http.Request, name string) {
	for name, value := range headers {
		w.Header().Set(name, value)
	}
	f, ok := files()[name]
	if !ok {
		http.Error(w, "the console has no such file: open "+Path, http.StatusNotFound)
		return
	}
	body := f.plain
	if acceptsGzip(r) {
		body = f.zipped
		w.Header().Set("Content-Encoding", "gzip")
	}
	w.Header().Set("Content-Type", f.contentType)
	w.Header().Set("ETag", f.tag)
	r.Header.Del("Range") // The files are small, and a part of a compressed file is of no use.
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(body))
}

func acceptsGzip(r *http.Request) bool {
	for coding := range strings.SplitSeq(strings.ReplaceAll(r.Header.Get("Accept-Encoding"), " ", ""), ",") {
		if name, weight, weighted := strings.Cut(coding, ";q="); name == "gzip" {
			return !weighted || strings.Trim(weight, "0.") != ""
		}
	}
	return false
}

// file is one file of the page. Its tag is weak, because it stands for both encodings.
type file struct {
	plain, zipped    []byte
	contentType, tag string
}

// files compresses the page at the first request, so that a host that nobody looks at pays nothing.
var files = sync.OnceValue(func() map[string]file {
	entries, err := dist.ReadDir("dist")
	must(err)
	all := map[string]file{}
	for _, e := range entries {
		plain, err := dist.ReadFile("dist/" + e.Name())
		must(err)
		sum := sha256.Sum256(plain)
		all[e.Name()] = file{plain, compress(plain), contentTypes[path.Ext(e.Name())], fmt.Sprintf(`W/"%x"`, sum[:12])}
	}
	all[""] = all["index.html"]
	return all
})

func compress(plain []byte) []byte {
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	_, err := z.Write(plain)
	must(err)
	must(z.Close())
	return out.Bytes()
}

func must(err error) {
	if err != nil {
		panic("BUG: the embedded console cannot be read: " + err.Error())
	}
}
