//go:build linux

package fault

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

// jsonCaller posts JSON to one server over HTTP/1.1. It repeats nothing.
type jsonCaller struct {
	http *http.Client
	base string
}

func newJSONCaller(t *testing.T, addr string, connections int) jsonCaller {
	transport := &http.Transport{
		MaxConnsPerHost: connections, MaxIdleConnsPerHost: connections, DisableCompression: true,
	}
	t.Cleanup(transport.CloseIdleConnections)
	return jsonCaller{&http.Client{Transport: transport, Timeout: time.Minute}, "http://" + addr}
}

// httpRefusal is an answer with another status than 200.
type httpRefusal struct {
	status int
	body   string
}

func (r *httpRefusal) Error() string { return fmt.Sprintf("status %d: %s", r.status, r.body) }

// post decodes the answer into out, unless out is nil.
func (c jsonCaller) post(ctx context.Context, path string, header http.Header, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.base+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header = header
	res, err := c.http.Do(req)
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

// sqs calls an action in the JSON protocol of SQS.
func (c jsonCaller) sqs(ctx context.Context, action string, in, out any) error {
	return c.post(ctx, "/", sqsHeader(action), in, out)
}

func sqsHeader(action string) http.Header {
	return http.Header{
		"Content-Type":  {"application/x-amz-json-1.0"},
		"X-Amz-Target":  {"AmazonSQS." + action},
		"Authorization": {madeUpSignature},
	}
}

// native calls a method of tierq.v1, such as GroupService/Ack.
func (c jsonCaller) native(ctx context.Context, method string, in, out any) error {
	return c.post(ctx, "/tierq.v1."+method, http.Header{"Content-Type": {"application/json"}}, in, out)
}

// sqsEntry is an entry of a batch that sends or deletes.
type sqsEntry struct {
	ID      string `json:"Id"`
	Body    string `json:"MessageBody,omitempty"`
	Group   string `json:"MessageGroupId,omitempty"`
	DedupID string `json:"MessageDeduplicationId,omitempty"`
	Delay   int    `json:"DelaySeconds,omitempty"`
	Handle  string `json:"ReceiptHandle,omitempty"`
}

type sqsSent struct{ ID, MessageID, SequenceNumber string }

type sqsBatchAnswer struct {
	Successful []sqsSent
	Failed     []struct{ ID, Code, Message string }
}

// complete returns an error unless all of n entries have succeeded.
func (a sqsBatchAnswer) complete(n int) error {
	if len(a.Successful) != n || len(a.Failed) > 0 {
		return fmt.Errorf("%d of %d entries succeeded; failed: %+v", len(a.Successful), n, a.Failed)
	}
	return nil
}

type sqsMessage struct {
	MessageID, ReceiptHandle, Body string
	Attributes                     map[string]string
}
