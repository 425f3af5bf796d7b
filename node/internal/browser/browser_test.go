package browser

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// request reads "METHOD HOST|Header: value|...".
func request(text string) *http.Request {
	lines := strings.Split(text, "|")
	r := &http.Request{Header: http.Header{}}
	r.Method, r.Host, _ = strings.Cut(lines[0], " ")
	for _, line := range lines[1:] {
		name, value, _ := strings.Cut(line, ": ")
		r.Header.Add(name, value)
	}
	return r
}

func TestCheck(t *testing.T) {
	const (
		firefox = "|User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0"
		node    = "|User-Agent: node|Accept-Language: *|Sec-Fetch-Mode: cors"
	)
	p, err := NewPolicy([]string{"Queues.example", "https://tools.example:443/"}, "one.example:7188", ":7191")
	require.NoError(t, err)
	for want, requests := range map[error][]string{
		nil: {
			"GET any.example",
			"GET any.example|User-Agent: curl/8.14.1",
			"GET any.example|User-Agent: Prometheus/3.5.0|X-Forwarded-Host: other.example",
			"GET any.example|User-Agent: Go-http-client/1.1|Referer: http://redirect.example/",
			"GET any.example|User-Agent: Mozilla/5.0 (Windows NT 10.0; en-US) PowerShell/7.5.0",
			"HEAD any.example|User-Agent: Mozilla/5.0 (compatible; Probe/2.0)",
			"GET any.example" + node,
			"POST any.example" + node,
			"POST any.example|User-Agent: App/1 CFNetwork/1498|Accept-Language: en",
			"GET localhost:7191|Sec-Fetch-Site: none" + firefox,
			"GET app.localhost" + firefox,
			"GET [::1]:7191|Referer: http://[::1]:7191/debug/pprof/" + firefox,
			"GET 192.0.2.1:7191" + firefox,
			"GET ONE.example.:7191" + firefox,
			"POST 127.0.0.1:7188|Origin: http://127.0.0.1:7188|Sec-Fetch-Site: same-origin",
			"POST queues.example|Origin: https://queues.example",
			"POST 127.0.0.1:7188|Origin: https://tools.example|Sec-Fetch-Site: cross-site",
			"GET tools.example" + firefox,
		},
		ErrName: {
			"POST page.example:7188|Origin: http://page.example:7188",
			"GET page.example:7191" + firefox,
			"GET page.example:7191|User-Agent: node|Accept-Language: *",
			"GET page.example:7191|User-Agent: curl/8.14.1|Accept-Language: ",
			"GET page.example|X-Forwarded-Host: localhost" + firefox,
			"GET page.example|Sec-Fetch-Site: same-origin|Sec-Fetch-Mode: cors",
			"GET localhost.page.example" + firefox,
			"GET 127.0.0.1.page.example" + firefox,
			"GET 0.0.0.0:7191" + firefox,
			"GET " + firefox,
		},
		ErrOrigin: {
			"POST 127.0.0.1:7188|Origin: http://page.example",
			"POST 127.0.0.1:7188|Origin: http://page.example|Sec-Fetch-Site: same-origin",
			"POST 127.0.0.1:7188|Origin: null",
			"POST localhost:7188|Origin: http://localhost:3000",
			"POST localhost:7188|Origin: http://tools.example",
			"POST localhost:7188|Origin: https://queues.example",
			"POST queues.example|Origin: http://queues.example|Sec-Fetch-Site: cross-site",
			"GET localhost:7191|Sec-Fetch-Site: cross-site",
			"GET localhost:7191|Sec-Fetch-Site: same-site",
			"GET 192.0.2.1:7191|Referer: http://page.example/" + firefox,
		},
	} {
		for _, text := range requests {
			require.Equal(t, want, p.Check(request(text)), text)
		}
	}
}

func TestBadEntries(t *testing.T) {
	for _, entry := range []string{
		"", "*", "*.example", "a.example:80", "ftp://a.example", "https://", "https://a.example/path",
		"https://u@a.example", "a b", strings.Repeat("a", 300),
	} {
		_, err := NewPolicy([]string{entry})
		require.ErrorContains(t, err, "write a host name", entry)
	}
	_, err := NewPolicy(slices.Repeat([]string{"a"}, MaxAllowed+1))
	require.ErrorContains(t, err, "at most 256")
}

// FuzzCheck: no further header gets a rebound page in.
func FuzzCheck(f *testing.F) {
	f.Add("Sec-Fetch-Mode: cors|User-Agent: node", "http://[::1")
	p, err := NewPolicy(nil)
	require.NoError(f, err)
	f.Fuzz(func(t *testing.T, headers, origin string) {
		require.Equal(t, ErrName, p.Check(request("POST page.example|Origin: "+origin+"|"+headers)))
		across := request("GET localhost|Sec-Fetch-Site: cross-site|Origin: " + origin + "|" + headers)
		require.Equal(t, ErrOrigin, p.Check(across))
	})
}
