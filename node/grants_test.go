package node

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// bearer calls one host with one token, and returns answers as they are on the wire.
type bearer struct {
	sqsClient
	token string
	id    uint64
}

func (s sqsClient) bearer(t *tierqv1.Token) bearer {
	t.Tenant, t.Sqs = testTenant, true
	made, err := s.c.CreateToken(s.ctx, t)
	require.NoError(s, err)
	for _, n := range s.d.Nodes[:2] {
		known := func() bool { _, ok := n.access.Bearer(made.Token); return ok }
		fleettest.Await(s, known)
	}
	s.key, s.secret = made.AccessKeyId, made.SecretAccessKey
	s.http, _ = s.rawHTTP2("X-Test", "1")
	return bearer{s, made.Token, made.Id}
}

func (s sqsClient) granted(grants ...string) bearer { return s.bearer(&tierqv1.Token{Grants: grants}) }

// text returns the status and the body of an answer.
func (b bearer) text(r *http.Request) string {
	resp, err := b.http.Do(r)
	require.NoError(b, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(b, err)
	return fmt.Sprint(resp.StatusCode, " ", string(body))
}

// post waits out an election, as a client does.
func (b bearer) post(path, contentType string, body []byte) (answer string) {
	fleettest.Await(b, func() bool {
		r, _ := http.NewRequestWithContext(b.ctx, http.MethodPost, b.base()+path, bytes.NewReader(body))
		r.Header = http.Header{"Authorization": {"Bearer " + b.token}, "Content-Type": {contentType}}
		answer = b.text(r)
		return !passingRefusal.MatchString(answer)
	}, path)
	return answer
}

var passingRefusal = regexp.MustCompile(`^[45].*(NO_LEADER|STALE_LEADER|QUORUM_LOST|UNAVAILABLE|READ_ONLY|LEASE_EXP)`)

func allMethods() (all []protoreflect.MethodDescriptor) {
	protoregistry.GlobalFiles.RangeFilesByPackage("tierq.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			for methods, j := f.Services().Get(i).Methods(), 0; j < methods.Len(); j++ {
				all = append(all, methods.Get(j))
			}
		}
		return true
	})
	return all
}

// rpc calls a method of tierq.v1. A stream gets all requests, and is then closed.
func (b bearer) rpc(name string, requests ...members) string {
	all := allMethods()
	m := all[slices.IndexFunc(all, func(m protoreflect.MethodDescriptor) bool { return string(m.Name()) == name })]
	body, contentType := []byte{}, "application/json"
	for _, in := range requests {
		one, _ := json.Marshal(with(in))
		if m.IsStreamingClient() || m.IsStreamingServer() {
			body = binary.BigEndian.AppendUint32(append(body, 0), uint32(len(one)))
			contentType = "application/connect+json"
		}
		body = append(body, one...)
	}
	return b.post(fmt.Sprintf("/%s/%s", m.Parent().FullName(), name), contentType, body)
}

func (b bearer) must(name string, in members) string {
	b.Helper()
	answer := b.rpc(name, in)
	require.Regexp(b, `^200 `, answer, name)
	return answer
}

func (b bearer) await(name string, in members, want string) (answer string) {
	b.Helper()
	has := func() bool { answer = b.rpc(name, in); return strings.Contains(answer, want) }
	fleettest.Await(b, has, "%s has %s", name, want)
	return answer
}

func (b bearer) action(name string, in members) string {
	return b.text(b.request(b.ctx, name, b.encode(name, in)))
}

func textField(answer, name string) string {
	return regexp.MustCompile(`"` + name + `": ?"([^"]*)"`).FindStringSubmatch(answer)[1]
}

// lease returns the receipt of a message.
func (b bearer) lease(queue string) string {
	b.must("Publish", members{"queue": queue, "messages": oneMessage, "partition": 0})
	in := members{"queue": queue, "forward": true, "lease_ms": 3_600_000, "max_messages": 1}
	return textField(b.await("Receive", in, "receipt"), "receipt")
}

var oneMessage = []members{{"body_text": "confidential"}}

func arnOf(queue string) string { return "arn:aws:sqs:eu-west-1:123456789012:" + queue }

func TestGrants(t *testing.T) { fleettest.Run(t, testGrants) }

func testGrants(t *testing.T) {
	s := sqsFleet(t, wantTokens(t))
	s.ctx = inTenant(t, s.ctx, s.d.Nodes)
	s.run("every call", testGrantsOnEveryCall)
	s.run("roles", testGrantsGiveOneRole)
	s.run("dead-letter queues", testGrantsOnDeadLetterQueues)
	s.run("move tasks", testGrantsOnMoveTasks)
	s.run("job lookups", testGrantsOnJobLookups)
	s.run("declarations", testGrantsOnDeclarations)
	s.run("cancels", testGrantsOnCancels)
	s.run("terms", testTermsOfTokens)
}

// The figures of cold queues take another way than those of the others.
func TestGrantsHideColdQueues(t *testing.T) { fleettest.Run(t, testGrantsHideColdQueues) }

func testGrantsHideColdQueues(t *testing.T) {
	s := sqsFleet(t, wantTokens(t), func(c *Config) { c.Cold.Above, c.Cold.After = 1, time.Second })
	s.ctx = inTenant(t, s.ctx, s.d.Nodes)
	owner, b := s.granted("admin:*"), s.granted("consume:mine")
	for _, name := range []string{"mine", "zebra", "zebra2"} {
		owner.must("CreateQueue", members{"name": name})
	}
	fleettest.Await(t, func() bool {
		return regexp.MustCompile(`"cold": ?3`).MatchString(owner.must("Overview", nil))
	})
	answers := b.must("Overview", nil) + b.must("ListQueueStats", nil)
	require.Regexp(t, `"total": ?1\b.*"name": ?"mine".*"matched": ?1\b`, answers)
	require.NotContains(t, answers, "zebra")
}

// requestFor makes a request about a queue, with the fields that most calls demand.
func requestFor(m protoreflect.MethodDescriptor, queue, receipt string) members {
	name, fields := string(m.Name()), m.Input().Fields()
	in := members{}
	for field, value := range (members{
		"queue": queue, "name": api.DefaultGroup, "messages": oneMessage, "receipts": []string{receipt}, "wait_ms": 0,
		"forward": true, "lease_ms": 1000, "all": true, "consumer": "c", "restore": members{"name": queue},
		"spec": members{"cron": "0 0 1 1 *"}, "to_host": 2, "expected_version": 1, "seq": 1, "min_idle_ms": 1,
		"new_labels": members{"labels": members{"k": "v"}}, "act": "ACT_REMOVE",
	}) {
		if fields.ByName(protoreflect.Name(field)) != nil {
			in[field] = value
		}
	}
	switch {
	case name == "Consume":
		in["start"] = members{"queue": queue, "forward": true}
	case strings.Contains(name, "Schedule"):
		in["name"] = "yearly"
	case in["name"] != nil && in["queue"] == nil:
		in["name"] = queue
	case in["spec"] != nil:
		in["spec"] = members{"to_group": "none"}
	case strings.HasSuffix(name, "Job"):
		in["id"] = queue + "/0/1"
	case name == "GrowQueue":
		in["partitions"] = 2
	case name == "ActOnMessages":
		in["addresses"], in["partition"] = []int{2}, 0
	}
	return in
}

// inSource finds the rows of a table in another package, so that a new row is tried too.
func inSource(t *testing.T, file, row string) (names []string) {
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	for _, match := range regexp.MustCompile(row).FindAllStringSubmatch(string(text), -1) {
		names = append(names, match[1])
	}
	return names
}

// readsFirst lets the reads see what the set-up has made, before other calls remove it.
func readsFirst(a, b string) int {
	rank := func(name string) string {
		return regexp.MustCompile(`^(List|Get|Describe|Explain|Overview)`).ReplaceAllString(name, "0$1")
	}
	return strings.Compare(strings.Replace(rank(a), "Delete", "~", 1), strings.Replace(rank(b), "Delete", "~", 1))
}

// A token for "mine" tries everything at both hosts, of which one must forward. "mine" has dead letters that are parked
// before "zebra-full", and is itself the dead-letter queue of "zebra".
func testGrantsOnEveryCall(s sqsClient) {
	owner, limited := s.bearer(&tierqv1.Token{Roles: []string{"admin"}}), s.granted("admin:mine")
	owner.must("CreateQueue", members{"name": "zebra-full", "options": members{"max_messages": 1}})
	owner.must("Publish", members{"queue": "zebra-full", "messages": oneMessage})
	owner.must("CreateQueue", members{"name": "mine", "partitions": 2})
	owner.configure("mine", with(redriveTo("zebra-full", 1),
		"RedriveAllowPolicy", `{"redrivePermission":"byQueue","sourceQueueArns":["`+arnOf("zebra")+`"]}`))
	owner.create("zebra", redriveTo("mine", 5))
	owner.must("StartRedrive", members{"queue": "mine"})
	owner.await("ListRedrives", members{"queue": "mine"}, "COMPLETED")
	owner.must("StartMessageMove", members{"queue": "mine", "spec": members{"to_queue": "zebra"}})
	owner.await("ListMessageMoves", members{"queue": "mine"}, "COMPLETED")
	owner.call("StartMessageMoveTask", "", members{"SourceArn": arnOf("mine"), "DestinationArn": arnOf("zebra")})
	owner.awaitTask("mine", "COMPLETED")
	owner.must("Reject", members{"queue": "mine", "receipts": []string{owner.lease("mine")}, "forward": true})
	owner.await("ExplainGroup", members{"queue": "mine"}, "zebra-full")
	receipt := owner.lease("zebra")
	owner.send("zebra", "held")
	handle := owner.receive("zebra", 1)[0].ReceiptHandle
	owner.send("zebra", "waiting")
	owner.must("PutSchedule", members{"queue": "zebra", "name": "yearly", "spec": members{"cron": "0 0 2 2 *"}})
	for limited.node = range 2 {
		limited.await("Overview", nil, "for queue "+api.HiddenQueue)
	}
	state := func() string {
		zebra := members{"queue": "zebra"}
		described := regexp.MustCompile(`"(\w*[vV]ersion|lastAddress|messages|acked|dead|unfinished)": ?"\d+"`).
			FindAllString(owner.must("DescribeQueue", members{"name": "zebra"}), -1)
		return fmt.Sprint(described, owner.must("Browse", zebra), owner.must("ListSchedules", zebra),
			owner.must("ListRedrives", zebra),
			owner.action("ListMessageMoveTasks", members{"SourceArn": arnOf("zebra")}))
	}
	before, forwarded := state(), s.forwardedCalls()

	calls := everyCall(s.T, receipt, handle)
	for _, c := range calls {
		for limited.node = range 2 {
			limited.query = limited.node == 1
			foreign, absent := c.try(limited, "zebra"), c.try(limited, "zebra-absent")
			require.Equal(s, c.namesQueue || c.closed, denied(foreign), "%s: %s", c.name, foreign)
			if denied(foreign) {
				require.Equal(s, perCall.ReplaceAllString(absent, ""), perCall.ReplaceAllString(foreign, ""), c.name)
			}
			own := c.try(limited, "mine")
			require.Equal(s, c.closed, denied(own), "%s: %s", c.name, own)
			require.NotContains(s, foreign+own+c.try(limited, ""), "zebra", c.name)
		}
	}
	require.Greater(s, len(calls), 120)
	require.Greater(s, s.forwardedCalls(), forwarded)
	require.Equal(s, before, state())
	owner.counts("zebra", 1, 2, 0)
}

func (s sqsClient) forwardedCalls() (sum float64) {
	for _, n := range s.d.Nodes {
		var m dto.Metric
		require.NoError(s, n.metrics.forwarded.Write(&m))
		sum += m.GetCounter().GetValue()
	}
	return sum
}

var perCall = regexp.MustCompile(`(?s)<RequestId>.*|"servedUs".*|\x00{4}.`)

func denied(answer string) bool {
	return strings.Contains(answer, "NOT_PERMITTED") || strings.Contains(answer, "AccessDenied")
}

type anyCall struct {
	name       string
	namesQueue bool
	closed     bool // also for the token's own queue
	try        func(b bearer, queue string) string
}

// closedCalls are an operator's, show raw records, or read the hidden dead-letter queue.
var closedCalls = regexp.MustCompile(`\.(Fleet|Snapshot|Access|Replication)Service\.|BenchPropose|(Begin|Await)Check|` +
	`ReleaseReplica|ListCatchUps|ChangeFleetLayout|PauseRepair|SetStandby|` +
	`HoldLetters|RecordBackup|ShardDiff|MovedLetters|` +
	`StartRedrive`)

func everyCall(t *testing.T, receipt, handle string) (calls []anyCall) {
	for _, m := range allMethods() {
		name, namesQueue := string(m.Name()), strings.Contains(fmt.Sprint(requestFor(m, "zebra", "")), "zebra")
		calls = append(calls, anyCall{name, namesQueue, closedCalls.MatchString(string(m.FullName())),
			func(b bearer, queue string) string {
				in := requestFor(m, queue, receipt)
				if name == "ConfigureGroup" {
					in["config"] = members{"dead_letter_queue": api.HiddenQueue}
				}
				return b.rpc(name, in)
			}})
	}
	routes := inSource(t, "internal/plainhttp/routes.go", `(?m)^\t"(\w+)": +(?:\{|\w+Route)`)
	require.Len(t, routes, 7)
	for _, route := range routes {
		query, ok := map[string]string{
			"messages": "", "receive": "wait=0s", "extend": "lease=1s&receipt=" + receipt,
		}[route]
		if !ok {
			query = "receipt=" + receipt
		}
		calls = append(calls, anyCall{route, true, false, func(b bearer, queue string) string {
			return b.post("/v1/queues/"+queue+"/"+route+"?"+query, "text/plain", nil)
		}})
	}
	actions := inSource(t, "internal/sqs/actions.go", `"(\w+)": +\{serve`)
	require.Len(t, actions, 23)
	for _, action := range actions {
		calls = append(calls, anyCall{action, action != "ListQueues", false, func(b bearer, queue string) string {
			return b.action(action, sqsRequestFor(action, queue, handle))
		}})
	}
	slices.SortStableFunc(calls, func(a, b anyCall) int { return readsFirst(a.name, b.name) })
	return calls
}

// sqsRequestFor names the token's own queue in the parameters that the action does not go by.
func sqsRequestFor(action, queue, handle string) members {
	entry := members{"Id": "e", "MessageBody": "x", "ReceiptHandle": handle, "VisibilityTimeout": 0}
	in := with(entry, "QueueUrl", "mine", "QueueName", "mine", "SourceArn", arnOf("mine"), "Entries", []members{entry},
		"AttributeNames", []string{"All"}, "Attributes", members{"DelaySeconds": "0"}, "Tags", members{"k": "v"},
		"TagKeys", []string{"k"}, "Label", "l", "AWSAccountIds", []string{"123456789012"}, "Actions", []string{"*"})
	switch action {
	case "CreateQueue", "GetQueueUrl":
		return with(in, "QueueName", queue)
	case "StartMessageMoveTask", "ListMessageMoveTasks":
		return with(in, "SourceArn", arnOf(queue))
	case "CancelMessageMoveTask":
		return with(in, "TaskHandle", []byte(`{"sourceArn":"`+arnOf(queue)+`"}`))
	}
	return with(in, "QueueUrl", queue)
}

func testGrantsGiveOneRole(s sqsClient) {
	maker, b := s.granted("admin:r-*"), s.granted("produce:r-in", "consume:r-out*", "admin:other")
	for _, name := range []string{"r-in", "r-in2", "r-out1"} {
		maker.must("CreateQueue", members{"name": name})
		maker.must("Publish", members{"queue": name, "messages": oneMessage})
	}
	page := b.must("ListQueues", members{"limit": 1})
	require.Equal(s, "r-in", textField(page, "nextAfter"))
	page = b.must("ListQueues", members{"limit": 1, "after": "r-in"})
	require.Equal(s, "r-out1", textField(page, "name"))
	require.NotContains(s, page, "nextAfter")
	require.Len(s, b.call("ListQueues", "", nil).QueueURLs, 2)
	require.Regexp(s, `"matched": ?3`, maker.await("ListQueueStats", nil, "r-out1"))
	require.Regexp(s, `"total": ?3`, maker.must("Overview", nil))
	require.Regexp(s, `"total": ?2`, b.must("Overview", nil), "the findings of one token are not another's")
	at := time.Now()
	fleettest.Await(s, func() bool {
		at = at.Add(time.Minute)
		s.d.Nodes[0].monitor.Sample(at)
		return regexp.MustCompile(`"waiting": ?\[[^\]]*\b2\]`).MatchString(b.must("GetHistory", nil))
	}, "the history is that of the two queues")

	for queue, may := range map[string]string{"r-in": "Publish SendMessage", "r-out1": "Browse ReceiveMessage"} {
		for _, name := range []string{"Publish", "Browse", "PauseQueue"} {
			require.Equal(s, !strings.Contains(may, name), denied(b.rpc(name, members{"queue": queue})), name)
		}
		for _, name := range []string{"SendMessage", "ReceiveMessage", "PurgeQueue"} {
			require.Equal(s, !strings.Contains(may, name), denied(b.action(name, members{"QueueUrl": queue})), name)
		}
	}
	to := func(queue string) members { return members{"queue": queue, "messages": oneMessage} }
	require.Regexp(s, `(?s)published.*NOT_PERMITTED.*published`,
		b.rpc("PublishStream", to("r-in"), to("r-out1"), to("r-in")))
}

func testGrantsOnDeadLetterQueues(s sqsClient) {
	owner, b := s.granted("admin:d-*"), s.granted("admin:d-own*", "produce:d-open", "consume:d-read")
	owner.create("d-own", nil)
	owner.create("d-closed", redriveTo("d-own", 1))
	owner.create("d-open", redriveTo("d-closed", 1))
	owner.create("d-own2", redriveTo("d-closed", 1))
	policy := func(queue, dead string) members {
		return members{"queue": queue, "name": api.DefaultGroup, "config": members{"dead_letter_queue": dead}}
	}
	for _, dead := range []string{"d-closed", "d-read"} {
		labels := members{"sqs.CreatedTimestamp": "1", "sqs.RedrivePolicy": redriveTo(dead, 1)["RedrivePolicy"]}
		posing := members{"headers": []members{{"name": "tierq-dead-queue", "value": []byte(dead)}}}
		earlier := members{"headers": []members{{"name": "tierq-dead-replaced", "value": []byte("0=queue=" + dead)}}}
		for _, answer := range []string{
			b.rpc("Publish", members{"queue": "d-open", "messages": []members{earlier}}),
			b.rpc("CreateGroup", with(policy("d-own", dead), "name", "g")),
			b.rpc("CreateGroup", with(policy("d-own2", api.HiddenQueue), "name", "g")),
			b.rpc("ConfigureGroup", with(policy("d-own", dead), "expected_version", 1)),
			b.rpc("CreateQueue", members{"name": "d-own3", "labels": labels}),
			b.rpc("ConfigureQueue", members{"queue": "d-own", "new_labels": members{"labels": labels, "version": 1}}),
			b.rpc("Publish", members{"queue": "d-open", "messages": []members{posing}}),
			b.rpc("PutSchedule", members{"queue": "d-own", "name": "s", "spec": posing}),
			b.rpc("StartRedrive", members{"queue": "d-own", "letters": members{"dead_letter_queue": "d-open"}}),
			b.rpc("StartRedrive", members{"queue": "d-own", "letters": members{"former_queue": dead}}),
			b.rpc("StartMessageMove", members{"queue": "d-own", "spec": members{"to_queue": dead}}),
			b.rpc("CountMessageMove", members{"queue": "d-own", "spec": members{"to_queue": dead}}),
			b.rpc("StartMessageMove", members{"queue": dead, "spec": members{"to_queue": "d-own"}}),
			b.rpc("StartMessageMove",
				members{"queue": "d-own", "spec": members{"to_queue": "d-open", "to_group": api.DefaultGroup}}),
			b.action("CreateQueue", members{"QueueName": "d-own3", "Attributes": redriveTo(dead, 1)}),
			b.action("SetQueueAttributes", members{"QueueUrl": "d-own", "Attributes": redriveTo(dead, 1)}),
		} {
			require.True(s, denied(answer), answer)
		}
	}
	for b.node = range 2 {
		require.Regexp(s, `d-open -\S+ \(hidden\) -\S+ d-own`,
			b.rpc("ConfigureGroup", with(policy("d-own", "d-open"), "expected_version", 1)))
		require.Regexp(s, `GROUP_EXISTS_MISMATCH.*\(hidden\)`, b.rpc("CreateGroup", policy("d-own2", "d-open")))
	}

	// A change that sends back what it was shown keeps the hidden queue.
	b.must("ConfigureGroup", with(policy("d-own2", api.HiddenQueue), "expected_version", 1))
	b.must("ConfigureQueue", members{"queue": "d-own2", "new_labels": members{
		"version": textField(b.must("DescribeQueue", members{"name": "d-own2"}), "labelsVersion"),
		"labels":  members{"sqs.RedrivePolicy": redriveTo(api.HiddenQueue, 1)["RedrivePolicy"]},
	}})
	b.configure("d-own2", members{"VisibilityTimeout": "5"})
	require.Equal(s, 2, strings.Count(owner.must("DescribeQueue", members{"name": "d-own2"}), "d-closed"))
	b.must("StartRedrive", members{"queue": "d-own2", "letters": members{"dead_letter_queue": ""}})
	b.must("CreateGroup", with(policy("d-own2", "d-open"), "name", "g"))
	b.must("StartMessageMove", members{"queue": "d-own", "spec": members{"to_queue": "d-open"}})
}

func (b bearer) awaitTask(source, status string) (answer string) {
	fleettest.Await(b, func() bool {
		answer = b.action("ListMessageMoveTasks", members{"SourceArn": arnOf(source)})
		return strings.Contains(answer, status)
	}, status)
	return answer
}

// A task without a destination returns each letter to its source, but only within the grants of the task's author.
func testGrantsOnMoveTasks(s sqsClient) {
	owner, b := s.granted("admin:t-*"), s.granted("admin:t-own", "consume:t-dead")
	owner.create("t-dead", nil)
	for i, name := range []string{"t-own", "t-foreign"} {
		owner.create(name, redriveTo("t-dead", 1))
		owner.must("Reject", members{"queue": name, "receipts": []string{owner.lease(name)}, "forward": true})
		owner.counts("t-dead", i+1, 0, 0)
	}
	task := members{"SourceArn": arnOf("t-dead"), "MaxNumberOfMessagesPerSecond": 1}
	require.True(s, denied(b.action("StartMessageMoveTask", with(task, "DestinationArn", arnOf("t-foreign")))))
	b.call("StartMessageMoveTask", "", task)
	require.NoError(s, s.c.RevokeToken(s.ctx, b.id))
	require.Equal(s, "AccessDenied", textField(owner.awaitTask("t-dead", "FAILED"), "FailureReason"))
	owner.counts("t-own", 1, 0, 0)
	owner.counts("t-foreign", 0, 0, 0)

	owner.receive("t-dead", 1) // The next task waits for this lease.
	cancel := members{"TaskHandle": owner.call("StartMessageMoveTask", "", task).TaskHandle}
	require.True(s, denied(s.granted("admin:t-own", "consume:t-dead").action("CancelMessageMoveTask", cancel)))
	owner.call("CancelMessageMoveTask", "", cancel)
}

func testTermsOfTokens(s sqsClient) {
	in := func(d time.Duration) uint64 { return uint64(time.Now().Add(d).UnixMilli()) }
	for want, token := range map[string]*tierqv1.Token{
		"either roles or grants": {Roles: []string{"admin"}, Grants: []string{"produce:q"}},
		"grants: \"q\"":          {Grants: []string{"q"}},
		"expires_unix_ms":        {Roles: []string{"admin"}, ExpiresUnixMs: in(time.Hour) / 1000},
		"3660 days":              {Roles: []string{"admin"}, ExpiresUnixMs: in(time.Hour) * 1000},
	} {
		_, err := s.c.CreateToken(s.ctx, token)
		require.ErrorContains(s, err, want)
	}
	b := s.bearer(&tierqv1.Token{Grants: []string{"produce:e"}, ExpiresUnixMs: in(5 * time.Second)})
	b.await("ListQueues", nil, "TOKEN_EXPIRED")
	require.Regexp(s, `^401 .*TOKEN_EXPIRED`, b.post("/v1/queues/e/messages", "text/plain", nil))
	s.requireFault(b.try("ListQueues", nil), http.StatusForbidden, "ExpiredToken")
}
