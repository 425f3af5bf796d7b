package node

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/queue/client"
)

// members is the input of an SQS action, or a part of it, in JSON's spelling.
type members = map[string]any

// sqsClient calls one host in one protocol.
type sqsClient struct {
	*partitionFleet
	http        *http.Client
	node        int
	query       bool
	key, secret string // a request is signed if key is set
	signedAt    time.Time
	service     string // of the signature; "" is sqs
	header      http.Header
}

func sqsFleet(t *testing.T, more ...func(*Config)) sqsClient {
	d, ctx := devFleet(t, more...)
	f := &partitionFleet{T: t, d: d, ctx: ctx}
	o := client.Options{Token: operatorToken}
	f.c = f.client(o)
	transport := &http.Transport{DialContext: network.DialHTTP, MaxIdleConnsPerHost: 16}
	t.Cleanup(transport.CloseIdleConnections)
	return sqsClient{partitionFleet: f, http: &http.Client{Transport: transport}}
}

// run runs a case on the same fleet.
func (s sqsClient) run(name string, test func(sqsClient)) {
	s.Run(name, func(t *testing.T) {
		f := *s.partitionFleet
		f.T, s.partitionFleet = t, &f
		test(s)
	})
}

// other speaks the other protocol to the other host.
func (s sqsClient) other() sqsClient {
	s.query, s.node = !s.query, 1-s.node
	return s
}

func (s sqsClient) base() string { return "http://" + s.d.Nodes[s.node].APIAddr().String() }

type sqsAttribute struct{ DataType, StringValue, BinaryValue string }

type sqsMessage struct {
	MessageID                                              string `json:"MessageId"`
	ReceiptHandle, Body, MD5OfBody, MD5OfMessageAttributes string
	Attributes                                             map[string]string
	MessageAttributes                                      map[string]sqsAttribute
}

type sqsEntry struct {
	ID                                       string `json:"Id"`
	MessageID                                string `json:"MessageId"`
	SequenceNumber                           string
	MD5OfMessageBody, MD5OfMessageAttributes string
	Code, Message                            string
}

// sqsAnswer has the members of all answers that the tests read. A fault is in Code and Message.
type sqsAnswer struct {
	sqsEntry
	status             int
	Shape              string   `json:"__type"`
	QueueURL           string   `json:"QueueUrl"`
	QueueURLs          []string `json:"QueueUrls"`
	NextToken          string
	TaskHandle         string
	Attributes, Tags   map[string]string
	Messages           []sqsMessage
	Successful, Failed []sqsEntry
	Results            []struct{ Status, TaskHandle string }
}

// flatten writes members as the parameters of Query.
func flatten(form url.Values, prefix, action string, in members) {
	for name, value := range in {
		at := prefix + strings.TrimSuffix(name, "s") + "."
		switch v := value.(type) {
		case []members:
			for i, entry := range v {
				flatten(form, fmt.Sprint(action, "RequestEntry.", i+1, "."), action, entry)
			}
		case []string:
			for i, item := range v {
				form.Set(fmt.Sprint(strings.Replace(at, "Action.", "ActionName.", 1), i+1), item)
			}
		case members:
			key := map[bool]string{true: "Key", false: "Name"}[name == "Tags"]
			for i, k := range slices.Sorted(maps.Keys(v)) {
				if inner, ok := v[k].(members); ok {
					flatten(form, fmt.Sprint(at, i+1, ".Value."), action, inner)
				} else {
					form.Set(fmt.Sprint(at, i+1, ".Value"), fmt.Sprint(v[k]))
				}
				form.Set(fmt.Sprint(at, i+1, ".", key), k)
			}
		case []byte:
			form.Set(prefix+name, base64.StdEncoding.EncodeToString(v))
		default:
			form.Set(prefix+name, fmt.Sprint(v))
		}
	}
}

// xmlElement is an element of an XML answer.
type xmlElement struct {
	XMLName xml.Name
	Text    string       `xml:",chardata"`
	Inside  []xmlElement `xml:",any"`
}

// unflatten returns an element in JSON's spelling.
func (e xmlElement) unflatten() any {
	if len(e.Inside) == 0 {
		return e.Text
	}
	out := members{}
	add := func(list string, item any) { l, _ := out[list].([]any); out[list] = append(l, item) }
	for _, in := range e.Inside {
		switch name := in.XMLName.Local; {
		case name == "Attribute" || name == "MessageAttribute" || name == "Tag":
			if out[name+"s"] == nil {
				out[name+"s"] = members{}
			}
			out[name+"s"].(members)[in.Inside[0].Text] = in.Inside[1].unflatten()
		case name == "Message" && len(in.Inside) > 0, name == "QueueUrl" && strings.HasPrefix(e.XMLName.Local, "List"):
			add(name+"s", in.unflatten())
		case name == "BatchResultErrorEntry":
			add("Failed", in.unflatten())
		case name == "ListMessageMoveTasksResultEntry":
			add("Results", in.unflatten())
		case strings.HasSuffix(name, "ResultEntry"):
			add("Successful", in.unflatten())
		case name == "Error" || strings.HasSuffix(name, "Result"):
			inner, _ := in.unflatten().(members)
			maps.Copy(out, inner)
		default:
			out[name] = in.unflatten()
		}
	}
	return out
}

func (s sqsClient) request(ctx context.Context, action, body string) *http.Request {
	r, _ := http.NewRequestWithContext(ctx, http.MethodPost, s.base()+"/", strings.NewReader(body))
	maps.Copy(r.Header, s.header)
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if !s.query {
		r.Header.Set("Content-Type", "application/x-amz-json-1.0")
		r.Header.Set("X-Amz-Target", "AmazonSQS."+action)
	}
	if s.key != "" {
		s.sign(r, body)
	}
	return r
}

func (s sqsClient) sign(r *http.Request, body string) {
	at := s.signedAt
	if at.IsZero() {
		at = time.Now()
	}
	date := at.UTC().Format("20060102T150405Z")
	scope, names := date[:8]+"/eu-west-1/"+cmp.Or(s.service, "sqs")+"/aws4_request", "host;x-amz-target"
	canonical := fmt.Sprintf("POST\n/\n\nhost:%s\nx-amz-target:%s\n\n%s\n%x",
		r.Host, r.Header.Get("X-Amz-Target"), names, sha256.Sum256([]byte(body)))
	text := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", date, scope, sha256.Sum256([]byte(canonical)))
	key := []byte("AWS4" + s.secret)
	for _, part := range append(strings.Split(scope, "/"), text) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(part))
		key = mac.Sum(nil)
	}
	r.Header.Set("X-Amz-Date", date)
	r.Header.Set("Authorization",
		fmt.Sprintf("AWS4-HMAC-SHA256 Credential=%s/%s, SignedHeaders=%s, Signature=%x", s.key, scope, names, key))
}

func (s sqsClient) encode(action string, in members) string {
	if !s.query {
		body, _ := json.Marshal(in)
		return string(body)
	}
	form := url.Values{"Action": {action}, "Version": {"2012-11-05"}}
	flatten(form, "", action, in)
	return form.Encode()
}

func (s sqsClient) do(r *http.Request) (a sqsAnswer, err error) {
	resp, err := s.http.Do(r)
	if err != nil {
		return a, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if a.status = resp.StatusCode; err != nil || len(body) == 0 {
		return a, err
	}
	if s.query {
		var root xmlElement
		if err := xml.Unmarshal(body, &root); err != nil || len(root.Inside) == 0 {
			a.Code = root.XMLName.Local
			return a, err
		}
		body, _ = json.Marshal(root.unflatten())
	}
	a.Code, _, _ = strings.Cut(resp.Header.Get("x-amzn-query-error"), ";")
	return a, json.Unmarshal(body, &a)
}

func (s sqsClient) raw(action, body string) sqsAnswer {
	s.Helper()
	a, err := s.do(s.request(s.ctx, action, body))
	require.NoError(s, err)
	return a
}

func (s sqsClient) try(action string, in members) sqsAnswer {
	s.Helper()
	return s.raw(action, s.encode(action, in))
}

// call makes an action on a queue, which must succeed.
func (s sqsClient) call(action, queue string, in members) sqsAnswer {
	s.Helper()
	a := s.try(action, with(in, "QueueUrl", queue))
	require.Equal(s, http.StatusOK, a.status, "%s: %s: %s", action, a.Code, a.Message)
	return a
}

// with returns a copy of in with further names and values.
func with(in members, pairs ...any) members {
	out := members{}
	maps.Copy(out, in)
	for i := 0; i < len(pairs); i += 2 {
		out[pairs[i].(string)] = pairs[i+1]
	}
	return out
}

func (s sqsClient) create(name string, attributes members) string {
	s.Helper()
	if strings.HasSuffix(name, ".fifo") {
		attributes = with(attributes, "FifoQueue", "true")
	}
	return s.call("CreateQueue", "", members{"QueueName": name, "Attributes": with(attributes)}).QueueURL
}

// configure sets attributes, and waits until both hosts go by them.
func (s sqsClient) configure(queue string, attributes members) {
	s.Helper()
	s.call("SetQueueAttributes", queue, members{"Attributes": attributes})
	s.other().call("ListQueueTags", queue, nil)
}

func redriveTo(name string, count int) members {
	return members{"RedrivePolicy": fmt.Sprintf(
		`{"deadLetterTargetArn":"arn:aws:sqs:eu-west-1:123456789012:%s","maxReceiveCount":%d}`, name, count)}
}

func (s sqsClient) send(queue, body string, pairs ...any) sqsEntry {
	s.Helper()
	return s.call("SendMessage", queue, with(members{"MessageBody": body}, pairs...)).sqsEntry
}

// poll receives once, with all attributes and a long visibility timeout unless pairs say otherwise.
func (s sqsClient) poll(queue string, pairs ...any) []sqsMessage {
	s.Helper()
	return s.call("ReceiveMessage", queue, with(members{
		"MaxNumberOfMessages": 10, "VisibilityTimeout": 3600, "AttributeNames": []string{"All"},
		"MessageAttributeNames": []string{"All"},
	}, pairs...)).Messages
}

// receive polls until it has n messages.
func (s sqsClient) receive(queue string, n int, pairs ...any) (got []sqsMessage) {
	s.Helper()
	for end := time.Now().Add(time.Minute); len(got) < n; {
		require.True(s, time.Now().Before(end), "%d of %d messages have come", len(got), n)
		got = append(got, s.poll(queue,
			append([]any{"WaitTimeSeconds", 5, "MaxNumberOfMessages", min(n-len(got), 10)}, pairs...)...)...)
	}
	return got
}

func (s sqsClient) remove(queue string, messages ...sqsMessage) {
	s.Helper()
	for _, m := range messages {
		s.call("DeleteMessage", queue, members{"ReceiptHandle": m.ReceiptHandle})
	}
}

func (s sqsClient) hide(queue string, m sqsMessage, seconds int) sqsAnswer {
	s.Helper()
	return s.try("ChangeMessageVisibility",
		members{"QueueUrl": queue, "ReceiptHandle": m.ReceiptHandle, "VisibilityTimeout": seconds})
}

// counts waits until a queue has so many visible, hidden and delayed messages.
func (s sqsClient) counts(queue string, visible, hidden, delayed int) {
	s.Helper()
	body := s.encode("GetQueueAttributes", members{"QueueUrl": queue, "AttributeNames": []string{"All"}})
	require.EventuallyWithT(s, func(t *assert.CollectT) {
		a, err := s.do(s.request(s.ctx, "GetQueueAttributes", body))
		require.NoError(t, err)
		const n = "ApproximateNumberOfMessages"
		require.Equal(t, fmt.Sprint(visible, hidden, delayed),
			a.Attributes[n]+" "+a.Attributes[n+"NotVisible"]+" "+a.Attributes[n+"Delayed"])
	}, time.Minute, 10*time.Millisecond)
}

// waiting waits until so many receives wait at the home of a queue.
func (s sqsClient) waiting(name string, n uint64) {
	s.Helper()
	fleettest.Await(s, func() bool {
		q, err := s.c.DescribeQueue(s.ctx, name)
		return err == nil && q.GetGroups()[0].GetWaitingReceives() == n
	})
}

// pollLater starts a long poll, and returns where its answer arrives.
func (s sqsClient) pollLater(ctx context.Context, name string) <-chan sqsAnswer {
	s.Helper()
	s.waiting(name, 0)
	answer := make(chan sqsAnswer, 1)
	body := s.encode("ReceiveMessage", members{"QueueUrl": name, "WaitTimeSeconds": 20, "VisibilityTimeout": 3600})
	go func() {
		a, _ := s.do(s.request(ctx, "ReceiveMessage", body))
		answer <- a
	}()
	s.waiting(name, 1)
	return answer
}

func bodiesOf(messages []sqsMessage) (bodies []string) {
	for _, m := range messages {
		bodies = append(bodies, m.Body)
	}
	return bodies
}

func entriesOf(n int, entry func(i int) members) (entries []members) {
	for i := range n {
		entries = append(entries, with(members{"Id": fmt.Sprint("e", i)}, "MessageBody", "x"))
		maps.Copy(entries[i], entry(i))
	}
	return entries
}

func (s sqsClient) requireFault(a sqsAnswer, status int, code string) {
	s.Helper()
	require.Equal(s, fmt.Sprint(status, " ", code), fmt.Sprint(a.status, " ", a.Code), a.Message)
}
