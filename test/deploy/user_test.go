//go:build linux && deploy

package deploy

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"
)

// user publishes and consumes from a container of its own: with the command line, which uses the Go client, and with
// plain HTTP. Each way has a group, and each group must get every message.
type user struct {
	*container
	url, token string
	transport  *http.Transport

	rounds  int
	sent    map[string]bool
	waiting map[subscription]map[string]bool
}

type subscription struct{ queue, group string }

var (
	queues = map[string]int{"a": 1, "b": 1, "c": 1, "wide": 4} // with their partitions
	groups = []string{"cli", "http"}
)

// newUser joins a network. Plain HTTP goes to the last of the addresses.
func newUser(im *image, n *network, addresses ...string) *user {
	u := &user{container: im.container(n.join(), "user"), url: "http://" + addresses[len(addresses)-1]}
	u.sent, u.waiting = map[string]bool{}, map[subscription]map[string]bool{}
	u.env = append(u.env, "TIERQ_ADDR="+strings.Join(addresses, ","))
	u.transport = &http.Transport{DisableKeepAlives: true, DialContext: u.dial}
	return u
}

func (u *user) dial(_ context.Context, network, address string) (c net.Conn, err error) {
	err = u.ns.within(func() (err error) { c, err = net.Dial(network, address); return err })
	return c, err
}

// tierq runs a command that must succeed.
func (u *user) tierq(args ...any) string {
	u.t.Helper()
	argv := []string{"tierq"}
	for _, a := range args {
		argv = append(argv, fmt.Sprint(a))
	}
	return u.run(append(argv, "--timeout", patience.String())...)
}

// createQueues waits for a fleet with these full hosts, and leaves leaders and homes on each of them.
func (u *user) createQueues(hosts ...int) {
	u.t.Helper()
	u.awaitAlive(hosts...)
	for i, q := range slices.Sorted(maps.Keys(queues)) {
		u.tierq("queue", "create", q, "--partitions", queues[q])
		for _, g := range groups {
			u.tierq("group", "create", q, g)
			if queues[q] == 1 {
				u.tierq("group", "move", q, g, hosts[i%len(hosts)])
			}
			u.waiting[subscription{q, g}] = map[string]bool{}
		}
	}
	await(u.t, "a leader on each host", func() error {
		rows, err := u.leaders("wide")
		leading := map[int]bool{}
		for _, r := range rows {
			leading[r.Leader] = true
		}
		return unless(len(leading) == len(hosts), err, "the leaders are %v", rows)
	})
}

func (u *user) awaitAlive(hosts ...int) {
	u.t.Helper()
	await(u.t, "the hosts", func() error {
		var status struct {
			Hosts []struct {
				Host  int
				Alive bool
			}
		}
		err := u.ask(&status, "status")
		alive := 0
		for _, h := range status.Hosts {
			if h.Alive && slices.Contains(hosts, h.Host) {
				alive++
			}
		}
		return unless(alive == len(hosts) && (len(hosts) == 1 || len(status.Hosts) > 2), err, "%v", status)
	})
}

// ask decodes the JSON of a command. A single row counts as a list too.
func (u *user) ask(answer any, args ...string) error {
	out, err := u.try("", slices.Concat([]string{"tierq", "--json"}, args)...)
	if err != nil {
		return err
	}
	if json.Unmarshal([]byte(out), answer) == nil {
		return nil
	}
	return json.Unmarshal([]byte("["+out+"]"), answer)
}

type leaderRow struct {
	Leader int `json:"leader_id"`
	Copies int `json:"data_copies"`
}

func (u *user) leaders(queue string) (rows []leaderRow, err error) {
	err = u.ask(&rows, "leader", "get", queue)
	return rows, err
}

// awaitCopies waits until every partition has so many copies.
func (u *user) awaitCopies(copies int) {
	u.t.Helper()
	u.awaitPartitions(fmt.Sprint(copies, " copies"), func(r leaderRow) bool { return r.Copies == copies })
}

// awaitFailover waits until other hosts lead every partition.
func (u *user) awaitFailover(from int) {
	u.t.Helper()
	u.awaitPartitions("a new leader", func(r leaderRow) bool { return r.Leader != from })
}

func (u *user) awaitPartitions(what string, ok func(leaderRow) bool) {
	u.t.Helper()
	for q, partitions := range queues {
		await(u.t, what+" of "+q, func() error {
			rows, err := u.leaders(q)
			good := slices.DeleteFunc(slices.Clone(rows), func(r leaderRow) bool { return !ok(r) })
			return unless(len(good) == partitions, err, "%v", rows)
		})
	}
}

// publish sends new messages to every queue in both ways. Their keys spread them over the partitions.
func (u *user) publish() {
	u.t.Helper()
	u.rounds++
	for q, partitions := range queues {
		for i := range 2 * partitions {
			typed, posted := fmt.Sprint(q, "-typed-", u.rounds, "-", i), fmt.Sprint(q, "-posted-", u.rounds, "-", i)
			u.tierq("send", q, typed, "--key", typed)
			u.post(q+"/messages?key="+posted+"&dedup_id="+posted, posted)
			u.sent[typed], u.sent[posted] = true, true
			for _, g := range groups {
				u.waiting[subscription{q, g}][typed], u.waiting[subscription{q, g}][posted] = true, true
			}
		}
	}
}

// consume receives and acks all that was published.
func (u *user) consume() {
	u.t.Helper()
	for s, waiting := range u.waiting {
		await(u.t, fmt.Sprint("the messages of ", s), func() error {
			for _, body := range u.receive(s) {
				require.True(u.t, u.sent[body], "%q was never sent", body)
				delete(waiting, body)
			}
			return unless(len(waiting) == 0, nil, "%v", waiting)
		})
	}
}

func (u *user) receive(s subscription) (bodies []string) {
	if s.group == "cli" {
		return strings.Fields(u.tierq("receive", s.queue, "--group", s.group, "--ack", "--max", 100, "--wait", "1s"))
	}
	var answer struct {
		Messages []struct{ Receipt, Body string }
	}
	require.NoError(u.t, json.Unmarshal(u.post(s.queue+"/receive?group=http&max=100&wait=1s", ""), &answer))
	for _, m := range answer.Messages {
		u.post(s.queue+"/ack?group=http", fmt.Sprintf(`{"receipts":[%q]}`, m.Receipt))
		bodies = append(bodies, m.Body)
	}
	return bodies
}

// post calls plain HTTP. It repeats a call after 503 and 504, as the manual allows for these calls.
func (u *user) post(path, body string) (answer []byte) {
	u.t.Helper()
	await(u.t, path, func() error {
		r, err := http.NewRequest(http.MethodPost, u.url+"/v1/queues/"+path, strings.NewReader(body))
		require.NoError(u.t, err)
		if u.token != "" {
			r.Header.Set("Authorization", "Bearer "+u.token)
		}
		res, err := (&http.Client{Transport: u.transport, Timeout: patience}).Do(r)
		require.NoError(u.t, err)
		defer res.Body.Close()
		answer, err = io.ReadAll(res.Body)
		require.NoError(u.t, err)
		require.Contains(u.t, []int{200, 503, 504}, res.StatusCode, "%s: %s", path, answer)
		return unless(res.StatusCode == http.StatusOK, nil, "%s", answer)
	})
	return answer
}
