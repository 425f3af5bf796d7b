package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// twin is one of the two queues that get the same calls. testdata/parity.txt has the calls, and their notation.
type twin struct {
	t          *testing.T
	fleet      *nodetest.Fleet
	name       string
	partitions int
	// learnt holds the last receipt of each body, and other values of earlier answers.
	learnt map[string]string
}

// twinCall is a line of the script.
type twinCall struct {
	line                      int
	want, front, call, params string
	// drain repeats a receive until it has brought that many messages. pages follows a list to its end.
	drain int
	pages bool
}

func (c twinCall) String() string {
	return fmt.Sprintf("line %d: %s %s %s", c.line, c.front, c.call, c.params)
}

// twinAnswer is "ok" or the name of a refusal, and the answer's JSON.
type twinAnswer struct {
	outcome string
	body    any
}

func TestSeveralPartitionsAnswerAsOneDoes(t *testing.T) {
	fleettest.Run(t, testSeveralPartitionsAnswerAsOneDoes)
}

func testSeveralPartitionsAnswerAsOneDoes(t *testing.T) {
	f := nodetest.NewFleet(t)
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	twins := [2]*twin{{t, f, "twina", 1, map[string]string{}}, {t, f, "twinb", 3, map[string]string{}}}
	compared, refusals := map[string]int{}, 0
	for _, c := range readTwinCalls(t) {
		for _, c := range append(c.mistakes(), c) {
			if outcome := compareTwins(t, twins, c); outcome != "ok" {
				refusals++
			}
			compared[c.front]++
		}
	}
	t.Logf("calls compared: %v, of which %d are refused", compared, refusals)
}

// looks are the calls that change nothing. Their answers may lag, and so are asked for until they agree.
var looks = regexp.MustCompile(`(^|/)(List|Describe|Get|Explain|Browse|Find|Locate|Lookup)|` +
	`\b(list|lag|describe|explain|browse)\b`)

func compareTwins(t *testing.T, twins [2]*twin, c twinCall) (outcome string) {
	deadline, tick := time.Now().Add(30*time.Second), time.Tick(50*time.Millisecond)
	for {
		one, several := twins[0].ask(c), twins[1].ask(c)
		a, b := twins[0].plain(c, one), twins[1].plain(c, several)
		if a != b && looks.MatchString(c.call+" "+c.params) && c.want != "" && time.Now().Before(deadline) {
			<-tick
			continue
		}
		assert.Equal(t, a, b, "%v", c)
		if c.want != "" {
			assert.Equal(t, c.want, one.outcome, "%v: %s", c, a)
		} else {
			assert.NotEqual(t, "ok", one.outcome, "%v: %s", c, a)
		}
		return one.outcome
	}
}

func readTwinCalls(t *testing.T) (calls []twinCall) {
	text, err := os.ReadFile("testdata/parity.txt")
	require.NoError(t, err)
	form := regexp.MustCompile(`^(\S+) +(?:drain (\d+) |(pages) )?(\w+) (\S+) ?(.*)$`)
	for i, line := range strings.Split(strings.ReplaceAll(string(text), "\n\t", "\x00"), "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		m := form.FindStringSubmatch(strings.ReplaceAll(line, "\x00", " "))
		require.NotNil(t, m, line)
		drain, _ := strconv.Atoi(m[2])
		calls = append(calls, twinCall{i + 1, m[1], m[4], m[5], m[6], drain, m[3] != ""})
	}
	return calls
}

// mistakes are a good call with a group or a partition that does not exist. Both queues must refuse them.
func (c twinCall) mistakes() (wrong []twinCall) {
	if c.want != "ok" || strings.Contains(c.call, "Create") || strings.HasPrefix(c.params, "create") {
		return nil
	}
	add := func(old, replacement string) {
		w := twinCall{line: c.line, front: c.front}
		w.call, w.params = strings.Replace(c.call, old, replacement, 1), strings.Replace(c.params, old, replacement, 1)
		if w.call != c.call || w.params != c.params {
			wrong = append(wrong, w)
		}
	}
	add("$G", "nobody")
	if c.front == "api" && !strings.Contains(c.params, `"partition"`) && requestOf(c.call).ByName("partition") != nil {
		add("{", `{"partition":7,`)
	}
	return wrong
}

func requestOf(call string) protoreflect.FieldDescriptors {
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(
		protoreflect.FullName("tierq.v1." + strings.Replace(call, "/", "Service.", 1)))
	if err != nil {
		panic(call + ": " + err.Error())
	}
	return d.(protoreflect.MethodDescriptor).Input().Fields()
}

var twinVariable = regexp.MustCompile(`\$([QGN])|\$([RAPB])\((\w+)\)`)

func (w *twin) expand(text string) string {
	return twinVariable.ReplaceAllStringFunc(text, func(v string) string {
		switch m := twinVariable.FindStringSubmatch(v); m[1] + m[2] {
		case "Q":
			return w.name
		case "G":
			return "workers"
		case "N":
			return strconv.Itoa(w.partitions)
		case "B":
			return base64.StdEncoding.EncodeToString([]byte(m[3]))
		default:
			value, ok := w.learnt[m[2]+m[3]]
			require.True(w.t, ok, "no answer has told %s", v)
			return value
		}
	})
}

// ask makes a call at one of the two full hosts in turn.
func (w *twin) ask(c twinCall) twinAnswer {
	addr, call, params := w.fleet.Addrs[c.line%2], w.expand(c.call), w.expand(c.params)
	once := func(params string) twinAnswer {
		a := w.send(c.front, addr, call, params)
		w.learn(a.body)
		return a
	}
	a := once(params)
	var all []any
	for deadline := time.Now().Add(30 * time.Second); a.outcome == "ok" && (c.drain > 0 || c.pages); {
		items, next := itemsOf(a.body)
		if all = append(all, items...); c.pages && next == "" || c.drain > 0 && len(all) >= c.drain {
			return twinAnswer{"ok", map[string]any{"messages": all}}
		}
		require.True(w.t, time.Now().Before(deadline), "%v: %s has brought %v", c, w.name, all)
		a = once(strings.Replace(params, "{", "{"+next, 1))
	}
	return a
}

// itemsOf returns the messages of an answer, and the fields that ask for the next page.
func itemsOf(body any) (items []any, next string) {
	m, isObject := body.(map[string]any)
	if !isObject {
		items, _ = body.([]any)
		return items, ""
	}
	for _, name := range []string{"messages", "Messages", "deadLetters"} {
		list, _ := m[name].([]any)
		items = append(items, list...)
	}
	if after, err := json.Marshal(m["next"]); err == nil && m["next"] != nil {
		return items, fmt.Sprintf(`"after":%s,`, after)
	}
	if m["nextAddress"] != nil {
		partition := cmp.Or(m["nextPartition"], 0)
		return items, fmt.Sprintf(`"fromAddress":%q,"fromPartition":%v,`, m["nextAddress"], partition)
	}
	return items, ""
}

// learn keeps the receipt, address and partition of every message in an answer, by its body.
func (w *twin) learn(v any) {
	switch v := v.(type) {
	case []any:
		for _, item := range v {
			w.learn(item)
		}
	case map[string]any:
		body, _ := cmp.Or(v["body"], v["Body"]).(string)
		decoded, _ := base64.StdEncoding.DecodeString(body)
		for _, name := range []string{body, string(decoded)} {
			if receipt := cmp.Or(v["receipt"], v["ReceiptHandle"]); receipt != nil {
				w.learnt["R"+name] = receipt.(string)
			}
			if v["address"] != nil {
				w.learnt["A"+name], w.learnt["P"+name] = fmt.Sprint(v["address"]), fmt.Sprint(cmp.Or(v["partition"], 0))
			}
		}
		for _, field := range v {
			w.learn(field)
		}
	}
}

func (w *twin) send(front, addr, call, params string) twinAnswer {
	switch front {
	case "api":
		return w.post(addr, "/tierq.v1."+strings.Replace(call, "/", "Service/", 1), params,
			"Content-Type", "application/json")
	case "http":
		return w.post(addr, "/v1/queues/"+w.name+call, params)
	case "sqs":
		return w.post(addr, "/", params,
			"Content-Type", "application/x-amz-json-1.0", "X-Amz-Target", "AmazonSQS."+call)
	case "cli":
		return w.command(addr, call+" "+params)
	}
	body, err := w.inGo(call, strings.Fields(params))
	if e := code.Of(err); e != nil {
		return twinAnswer{e.Code.String(), e.Text}
	}
	require.NoError(w.t, err)
	return twinAnswer{"ok", body}
}

func (w *twin) post(addr, path, body string, header ...string) twinAnswer {
	req, err := http.NewRequestWithContext(w.t.Context(), http.MethodPost, "http://"+addr+path, strings.NewReader(body))
	require.NoError(w.t, err)
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	resp, err := http.DefaultClient.Do(req)
	require.NoError(w.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(w.t, err)
	a := twinAnswer{outcome: "ok"}
	if len(text) > 0 {
		require.NoError(w.t, json.Unmarshal(text, &a.body), "%s: %s", path, text)
	}
	if resp.StatusCode >= 300 {
		name := regexp.MustCompile(`"(?:name|code)": ?"([A-Z_]+)"|"__type":"[^#]*#(\w+)"`).FindSubmatch(text)
		require.NotNil(w.t, name, "%s", text)
		a.outcome, a.body = string(name[1])+string(name[2]), map[string]any{"status": resp.StatusCode, "answer": a.body}
	}
	return a
}

func (w *twin) command(addr, line string) twinAnswer {
	line, stdin, _ := strings.Cut(line, " <<< ")
	var out, errs bytes.Buffer
	in := strings.NewReader(strings.ReplaceAll(stdin, " ", "\n"))
	exit := run(w.t.Context(), append(strings.Fields(line), "--json", "--addr", addr), in, &out, &errs)
	rows := []any{}
	for lines := json.NewDecoder(&out); lines.More(); {
		var row any
		require.NoError(w.t, lines.Decode(&row), line)
		rows = append(rows, row)
	}
	if exit != exitOK {
		return twinAnswer{fmt.Sprint("exit", exit), []any{rows, errs.String()}}
	}
	return twinAnswer{"ok", rows}
}

// inGo makes the calls of the Go client, which alone use the two streams.
func (w *twin) inGo(call string, args []string) (any, error) {
	c, queue := w.fleet.Client, args[0]
	ctx, cancel := context.WithTimeout(w.t.Context(), 30*time.Second)
	defer cancel()
	var mu sync.Mutex
	var bodies []any
	switch call {
	case "spread":
		for p := range uint32(w.partitions) {
			if _, err := c.MoveGroup(ctx, queue, args[1], uint64(1+p%2), p); err != nil {
				return nil, err
			}
		}
	case "grow":
		if _, err := c.GrowQueue(ctx, queue, uint32(w.partitions)); err != nil {
			return nil, err
		}
		require.Eventually(w.t, func() bool {
			q, err := c.DescribeQueue(ctx, queue)
			return err == nil && len(q.Partitions) == w.partitions && q.GrowingTo == 0
		}, time.Minute, 20*time.Millisecond)
	case "Receive":
		_, err := c.Receive(ctx, queue, args[1], client.ReceiveOptions{Wait: 300 * time.Millisecond})
		return nil, err
	case "collected": // A purge also counts the finished messages that are still stored.
		require.Eventually(w.t, func() bool {
			q, err := c.DescribeQueue(ctx, queue)
			return err == nil && q.Messages == q.Groups[0].Unfinished+q.Groups[0].Dead
		}, time.Minute, 20*time.Millisecond)
	case "idle":
		w.fleet.WaitIdle(queue, args[1])
	case "PublishStream":
		for _, body := range args[1:] {
			stored, err := c.PublishAsync(ctx, queue, client.Message{Key: []byte(body), Body: []byte(body)}).Wait(ctx)
			if err != nil {
				return nil, err
			}
			bodies = append(bodies, stored.Duplicate)
		}
	case "Consume":
		n, _ := strconv.Atoi(args[2])
		err := c.Consume(ctx, queue, args[1], func(_ context.Context, d *client.Delivery) error {
			mu.Lock()
			defer mu.Unlock()
			if bodies = append(bodies, fmt.Sprintf("%s, attempt %d", d.Body, d.Attempt)); len(bodies) == n {
				cancel()
			}
			return nil
		}, client.ConsumeOptions{})
		if !errors.Is(err, context.Canceled) && err != nil {
			return nil, err
		}
	}
	return map[string]any{"messages": bodies}, nil
}

// placeFields differ between any two queues, or say where a message lies. Names are in lower case, without "_".
var placeFields = regexp.MustCompile(`^(.*(address|partition|shard|epoch|unixms|agems|timestamp|api|host|index)|` +
	`(queue|message|producer|fleet)?id|.*(held|left)ms|partitions|parts|receipt(handle)?|floor|blockedby|purgedto|` +
	`next|nextcursor|home|leader|published|due|died|deadat|notbefore|leaseends|producer(string)?|seq(string)?|` +
	`sequencenumber|taskhandle|waitinghistory|.*persecond|datacopies|elsewhere|replicas|value|homestate|seconds|` +
	`idempotencykey)$`)

// warnsOfLag says whether a field is the warning FOLLOWER_LAG, by name or number. Any replica may lag for a moment.
func warnsOfLag(name string, value any) bool {
	return name == "warning" && (value == code.FollowerLag.String() || value == float64(code.FollowerLag))
}

// partitionFields are, by call, the figures that the manual gives to each partition alone: the limit of messages in
// flight, the options as they are stored, and the figures beside the explanation of one key or message.
var partitionFields = map[*regexp.Regexp][]string{
	regexp.MustCompile(`ListConsumers`): {"maxInFlight"},
	regexp.MustCompile(`SnapshotQueue`): {"options"},
	regexp.MustCompile(`ExplainGroup.*"(key|address)"`): {
		"account", "ready", "inFlight", "unfinished", "blockedKeys", "blockedMessages",
	},
}

// unordered are the lists whose order no front promises over partitions.
var unordered = []string{"messages", "Messages", "deadLetters", "consumers"}

// placeText is what a text says of places and times. The number of a message in its request stays.
var placeText = regexp.MustCompile(`(messages\[\d+\])|[\w-]{60,}|partition \d+: |` +
	`\d[\d.:TZ-]*(m?s\b|µs)?| ?\d+ partitions?|partitions?\b`)

// plain returns an answer without what may differ between the twins.
func (w *twin) plain(c twinCall, a twinAnswer) string {
	for call, names := range partitionFields {
		if fields, ok := a.body.(map[string]any); ok && call.MatchString(c.call+c.params) {
			maps.DeleteFunc(fields, func(name string, _ any) bool { return slices.Contains(names, name) })
		}
	}
	var strip func(name string, v any) any
	strip = func(name string, v any) any {
		switch v := v.(type) {
		case map[string]any:
			out := map[string]any{}
			for k, field := range v {
				if !placeFields.MatchString(strings.ToLower(strings.ReplaceAll(k, "_", ""))) && !warnsOfLag(k, field) {
					out[k] = strip(k, field)
				}
			}
			return out
		case []any:
			out := make([]any, len(v))
			for i := range v {
				out[i] = strip("", v[i])
			}
			if slices.Contains(unordered, name) || c.front == "cli" {
				slices.SortFunc(out, func(a, b any) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
			}
			return out
		case string:
			if v = strings.ReplaceAll(v, w.name, "Q"); strings.ContainsAny(v, " :") {
				return placeText.ReplaceAllString(v, "$1")
			}
			return v
		}
		return v
	}
	text, err := json.MarshalIndent(strip("", a.body), "", " ")
	require.NoError(w.t, err)
	return a.outcome + " " + string(text)
}

// perPartition are the calls that name a queue, and are about its replicas or its number of partitions.
var perPartition = []string{
	"ShardDigest", "BenchPropose", "BeginCheck", "AwaitCheck", "CheckStatus", "ShardDiff", "ReleaseReplica",
	"SaveShard", "ListEvents", "ListCatchUps",
}

func TestTheTwinsGetEveryCall(t *testing.T) {
	made := map[string]bool{}
	for _, c := range readTwinCalls(t) {
		call, _, _ := strings.Cut(c.call, "?")
		made[c.front+" "+call[strings.LastIndex(call, "/")+1:]] = true
	}
	protoregistry.GlobalFiles.RangeFilesByPackage(tierqv1.File_tierq_v1_tierq_proto.Package(),
		func(f protoreflect.FileDescriptor) bool {
			for i := range f.Services().Len() {
				methods := f.Services().Get(i).Methods()
				for j := range methods.Len() {
					m := methods.Get(j)
					name := string(m.Name())
					namesQueue := m.Input().Fields().ByName("queue") != nil || strings.Contains(name, "Queue")
					if (namesQueue || name == "Consume") && !slices.Contains(perPartition, name) {
						assert.True(t, made["api "+name] || made["go "+name], name)
					}
				}
			}
			return true
		})
	for front, source := range map[string]string{"sqs": "sqs/actions.go", "http": "plainhttp/routes.go"} {
		text, err := os.ReadFile("../../node/internal/" + source)
		require.NoError(t, err)
		names := regexp.MustCompile(`(?m)^\t"(\w+)": +(?:\{|settleRoute)`).FindAllSubmatch(text, -1)
		require.NotEmpty(t, names)
		for _, name := range names {
			assert.True(t, made[front+" "+string(name[1])], "%s %s", front, name[1])
		}
	}
}
