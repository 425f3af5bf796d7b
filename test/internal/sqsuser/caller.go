//go:build linux

package sqsuser

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"
)

// object is a JSON object of a request.
type object = map[string]any

// Caller posts JSON to one server over HTTP/1.1. It repeats nothing.
type Caller struct {
	HTTP *http.Client
	base string
}

// NewCaller returns a caller that keeps at most so many connections to addr until the test ends.
func NewCaller(t *testing.T, addr string, connections int) Caller {
	transport := &http.Transport{
		MaxConnsPerHost: connections, MaxIdleConnsPerHost: connections, DisableCompression: true,
	}
	t.Cleanup(transport.CloseIdleConnections)
	return Caller{&http.Client{Transport: transport, Timeout: time.Minute}, "http://" + addr}
}

// httpRefusal is an answer with another status than 200.
type httpRefusal struct {
	status int
	body   string
}

func (r *httpRefusal) Error() string { return fmt.Sprintf("status %d: %s", r.status, r.body) }

// post decodes the answer into out, unless out is nil.
func (c Caller) post(ctx context.Context, path string, header http.Header, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.base+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header = header
	res, err := c.HTTP.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()
	switch body, err = io.ReadAll(res.Body); {
	case err != nil:
		return err
	case res.StatusCode != http.StatusOK:
		return &httpRefusal{res.StatusCode, string(body)}
	case out == nil:
		return nil
	}
	return json.Unmarshal(body, out)
}

// madeUpSignature is checked by nobody. Moto reads the service's name in it.
const madeUpSignature = "AWS4-HMAC-SHA256 Credential=any/20260101/us-east-1/sqs/aws4_request, " +
	"SignedHeaders=host, Signature=0"

// SQS calls an action in the JSON protocol of SQS.
func (c Caller) SQS(ctx context.Context, action string, in, out any) error {
	return c.post(ctx, "/", Header(action), in, out)
}

// Header returns the HTTP headers of an action, with a made-up signature.
func Header(action string) http.Header {
	return http.Header{
		"Content-Type":  {"application/x-amz-json-1.0"},
		"X-Amz-Target":  {"AmazonSQS." + action},
		"Authorization": {madeUpSignature},
	}
}

// Native calls a method of tierq.v1, such as GroupService/Ack.
func (c Caller) Native(ctx context.Context, method string, in, out any) error {
	return c.post(ctx, "/tierq.v1."+method, http.Header{"Content-Type": {"application/json"}}, in, out)
}

// Entry is an entry of a batch that sends or deletes.
type Entry struct {
	ID      string `json:"Id"`
	Body    string `json:"MessageBody,omitempty"`
	Group   string `json:"MessageGroupId,omitempty"`
	DedupID string `json:"MessageDeduplicationId,omitempty"`
	Delay   int    `json:"DelaySeconds,omitempty"`
	Handle  string `json:"ReceiptHandle,omitempty"`
}

// Sent is the answer to one entry of a batch.
type Sent struct{ ID, MessageID, SequenceNumber string }

// BatchAnswer is the answer to a batch.
type BatchAnswer struct {
	Successful []Sent
	Failed     []struct{ ID, Code, Message string }
}

// Complete returns an error unless all of n entries have succeeded.
func (a BatchAnswer) Complete(n int) error {
	if len(a.Successful) != n || len(a.Failed) > 0 {
		return fmt.Errorf("%d of %d entries succeeded; failed: %+v", len(a.Successful), n, a.Failed)
	}
	return nil
}

// Message is a received message.
type Message struct {
	MessageID, ReceiptHandle, Body string
	Attributes                     map[string]string
}
