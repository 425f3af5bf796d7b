package work

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/queue/client"
)

const someTrace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

func someJob(headers ...string) *client.Delivery {
	d := &client.Delivery{
		Queue: "q", Partition: 2, Address: 17, Attempt: 3, Key: []byte("a\x00\r\n é%+"), Body: []byte("\x00\xff\r\n"),
		Published: time.UnixMilli(1234),
	}
	for i := 0; i < len(headers); i += 2 {
		d.Headers = append(d.Headers, client.Header{Name: headers[i], Value: []byte(headers[i+1])})
	}
	return d
}

// describe says what a target's result means for its job.
func describe(result error) string {
	switch e := result.(type) {
	case nil:
		return "ack"
	case *failure:
		return "nack: " + e.Error()
	case *downError:
		return "down"
	case *client.Hold:
		return fmt.Sprint("hold ", e.Scope, " ", e.Delay)
	}
	return result.Error()
}

func TestResponses(t *testing.T) {
	for response, want := range map[string]string{
		"200 OK\n\ndone":                          "ack",
		"204 No Content\nTierq-Reject: no\n\n":    "ack",
		"200 OK\nContent-Length: 9\n\nhalf":       "nack: no complete response: unexpected EOF",
		"200 OK\nTransfer-Encoding: chunked\n\n":  "nack: no complete response: unexpected EOF",
		"429 Slow\nRetry-After: 7\n\n":            "hold key 7s",
		"429 Slow\nRetry-After: 0\n\n":            "hold key 1s",
		"429 Slow\n\n":                            "nack: status 429",
		"422 Bad\nTierq-Reject: no such user\n\n": "reject: no such user",
		"400 Bad\nTierq-Reject:\n\n":              "reject: status 400",
		"400 Bad\n\n":                             "nack: status 400",
		"500 Oops\nTierq-Reject: no\n\n":          "nack: status 500",
		"500 Oops\n\ndisk\r\n\x1b\xfffull":        "nack: status 500: disk full",
		"302 Found\nLocation: /login\n\n":         "nack: status 302",
		"101 Switching\n\n":                       "nack: status 101",
		"503 Later\n\n":                           "down",
	} {
		onFakeClock(t, func(t *testing.T) {
			app := newApplication(t, func(w http.ResponseWriter, r *http.Request, _ string) {
				assert.Equal(t, "/jobs", r.URL.Path)
				if conn, _, err := http.NewResponseController(w).Hijack(); assert.NoError(t, err) {
					fmt.Fprint(conn, "HTTP/1.1 ", response)
					conn.Close()
				}
			})
			require.Equal(t, want, describe(app.endpoint().run(t.Context(), someJob())), response)
		})
	}
}

// recorder returns a function that posts a job, and returns the request that the application has got.
func recorder(t *testing.T, headerFile string) func(*client.Delivery) *http.Request {
	requests := make(chan *http.Request, 1)
	app := newApplication(t, func(_ http.ResponseWriter, r *http.Request, body string) {
		assert.Equal(t, string(someJob().Body), body)
		requests <- r
	})
	e := endpointOf(t, EndpointOptions{URL: "http://" + app.addr, HeaderFile: headerFile})
	return func(d *client.Delivery) *http.Request {
		require.NoError(t, e.run(t.Context(), d))
		return <-requests
	}
}

func TestARequestHasTheBodyAndTheFacts(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		post := recorder(t, "")
		r := post(someJob("kind", "mail:new", "traceparent", someTrace, "é", "\"\xff\n"))
		require.Equal(t, http.MethodPost, r.Method)
		require.Equal(t, http.Header{
			"Content-Length": {"4"}, "Content-Type": {"application/json"}, "User-Agent": {"tierq-work"},
			"Tierq-Job-Id": {"q/2/17"}, "Tierq-Job-Attempt": {"3"}, "Tierq-Job-Kind": {"mail:new"},
			"Tierq-Job-Key": {"a%00%0D%0A%20%C3%A9%25%2B"}, "Traceparent": {someTrace},
			"Tierq-Job-Idempotency-Key": {"q/2/17@1234"},
			"Tierq-Job-Headers":         {`{"%C3%A9":"\"%FF%0A","kind":"mail:new","traceparent":"` + someTrace + `"}`},
		}, r.Header)

		r = post(someJob("kind", strings.Repeat("k", 4096), "traceparent", someTrace+"\n"))
		require.Equal(t, "true", r.Header.Get("Tierq-Job-Headers-Omitted"))
		require.Empty(t, r.Header.Get("Tierq-Job-Headers")+r.Header.Get("Tierq-Job-Kind")+r.Header.Get("Traceparent"))
	})
}

func TestAnIdleConnectionIsDropped(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		post := recorder(t, "")
		first := post(someJob()).RemoteAddr
		time.Sleep(900 * time.Millisecond)
		require.Equal(t, first, post(someJob()).RemoteAddr)
		time.Sleep(1100 * time.Millisecond)
		require.NotEqual(t, first, post(someJob()).RemoteAddr)
	})
}

// Go uses no proxy for a loopback address anyway, so a request would show nothing.
func TestNoProxyIsUsed(t *testing.T) {
	require.Nil(t, endpointOf(t, EndpointOptions{URL: "http://127.0.0.1"}).transport.Proxy)
}

func TestAnUntrustedCertificateUsesNoAttempt(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		server := fleettest.NewServer(t, http.NotFoundHandler())
		server.EnableHTTP2 = true
		e := endpointOf(t, EndpointOptions{URL: fleettest.Start(server).URL})
		require.ErrorContains(t, e.probe(t.Context()), "certificate")
		require.Equal(t, "down", describe(e.run(t.Context(), someJob())))
	})
}

func TestAPortForwarderAloneIsDown(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		listener, err := network.Listen("127.0.0.1:0")
		require.NoError(t, err)
		defer listener.Close()
		go func() {
			if conn, err := listener.Accept(); err == nil {
				conn.Close()
			}
		}()
		e := endpointOf(t, EndpointOptions{URL: "http://" + listener.Addr().String()})
		require.ErrorContains(t, e.probe(t.Context()), "does not wait for a request")
	})
}

func TestTheHeaderFileIsReadAgain(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		path := fileWith(t, "\ufeffx-key: old\r\n\r\n# a comment\r\nHost: app.example\r\n")
		post := recorder(t, path)
		require.Equal(t, "app.example", post(someJob()).Host)
		for _, step := range [][2]string{{"", "old"}, {"X-Key: new", "new"}} {
			require.NoError(t, os.WriteFile(path, []byte(step[0]), 0o600))
			time.Sleep(time.Second)
			require.Equal(t, step[1], post(someJob()).Header.Get("X-Key"))
		}
	})
}

func TestBadHeaderFiles(t *testing.T) {
	for text, want := range map[string]string{
		"":                             "has no header",
		"A: b\nsecret":                 "line 2: write",
		"A: secret\x00":                "",
		"A:":                           "line 1: write",
		"tierq-job-id: secret":         "sets tierq-job-id itself",
		strings.Repeat("secret", 3000): "at most 16384 bytes",
	} {
		_, err := openHeaderFile(fileWith(t, text))
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "secret")
	}
}
