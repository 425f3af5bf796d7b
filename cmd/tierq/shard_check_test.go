package main

import (
	"context"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client/clienttest"
	"github.com/tierq/tierq/queue/code"
)

// checkShell puts a scripted CheckService in front of a fleet in memory. That fleet lacks the service, as the first
// release does.
type checkShell struct {
	*shell
	addr      string
	status    *tierqv1.CheckStatusResponse
	statusErr error
	diff      *tierqv1.ShardDiffResponse

	mu sync.Mutex
	// rounds are the answers to AwaitCheck, in order; nil is a lost round.
	rounds   []*tierqv1.CheckRound
	catchUps []*tierqv1.CatchUp
	begun    []uint32
	released []uint64
}

// start creates queue q and serves the script.
func (s *checkShell) start(t *testing.T, partitions string) *checkShell {
	s.shell = newShell(t, 2)
	s.ok("queue", "create", "q", "--partitions", partitions)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.fleet.Addr(1)})
	h2c := new(http.Protocols)
	h2c.SetUnencryptedHTTP2(true)
	proxy.Transport = &http.Transport{DialContext: network.DialHTTP, Protocols: h2c}
	mux := http.NewServeMux()
	mux.Handle("/", proxy)
	mux.Handle(tierqv1connect.NewCheckServiceHandler(s))
	front := fleettest.NewServer(t, mux)
	front.Config.Protocols = h2c
	front.Start()
	s.addr = front.Listener.Addr().String()
	return s
}

// exits runs a line that must end with an exit code.
func (s *checkShell) exits(want int, line string) (stdout, stderr string) {
	s.t.Helper()
	stdout, stderr, exit := s.run(append(strings.Fields(line), "--addr", s.addr)...)
	require.Equal(s.t, want, exit, "%s: %s%s", line, stdout, stderr)
	return stdout, stderr
}

func (s *checkShell) BeginCheck(_ context.Context,
	r *connect.Request[tierqv1.BeginCheckRequest]) (*connect.Response[tierqv1.BeginCheckResponse], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.begun = append(s.begun, r.Msg.Partition)
	round := &tierqv1.CheckRound{Id: uint64(len(s.begun)), Phase: "checkpoint"}
	return connect.NewResponse(&tierqv1.BeginCheckResponse{Host: 1, Round: round}), nil
}

func (s *checkShell) AwaitCheck(context.Context,
	*connect.Request[tierqv1.AwaitCheckRequest]) (*connect.Response[tierqv1.AwaitCheckResponse], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	res := new(tierqv1.AwaitCheckResponse)
	if len(s.rounds) > 0 {
		res.Round, s.rounds = s.rounds[0], s.rounds[1:]
	}
	return connect.NewResponse(res), nil
}

func (s *checkShell) CheckStatus(context.Context,
	*connect.Request[tierqv1.CheckStatusRequest]) (*connect.Response[tierqv1.CheckStatusResponse], error) {
	return connect.NewResponse(s.status), s.statusErr
}

func (s *checkShell) ShardDiff(context.Context,
	*connect.Request[tierqv1.ShardDiffRequest]) (*connect.Response[tierqv1.ShardDiffResponse], error) {
	return connect.NewResponse(s.diff), nil
}

func (s *checkShell) ReleaseReplica(_ context.Context,
	r *connect.Request[tierqv1.ReleaseReplicaRequest]) (*connect.Response[tierqv1.ReleaseReplicaResponse], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.released = append(s.released, r.Msg.Host)
	return connect.NewResponse(&tierqv1.ReleaseReplicaResponse{}), nil
}

// doneRound has one outcome for each host from 1.
func doneRound(verdict string, outcomes ...string) *tierqv1.CheckRound {
	r := &tierqv1.CheckRound{Id: 1, Shard: 2, Index: 7, BeganUnixMs: 1e12, Phase: "done", Verdict: verdict}
	for i, outcome := range outcomes {
		id := uint64(i + 1)
		r.Replicas = append(r.Replicas, &tierqv1.CheckedReplica{ReplicaId: id, Host: id, Outcome: outcome, Keys: 3})
	}
	return r
}

func equalRound() *tierqv1.CheckRound { return doneRound("equal", "equal", "equal") }

// statusOf has one standing for each host from 1.
func statusOf(last *tierqv1.CheckRound, standings ...string) *tierqv1.CheckStatusResponse {
	st := &tierqv1.CheckStatusResponse{Shard: 2, Last: last}
	for i, standing := range standings {
		id := uint64(i + 1)
		st.Replicas = append(st.Replicas, &tierqv1.ReplicaStanding{ReplicaId: id, Host: id, Standing: standing})
	}
	return st
}

func TestShardCheckNamesTheNextStep(t *testing.T) {
	fleettest.Run(t, testShardCheckNamesTheNextStep)
}

func testShardCheckNamesTheNextStep(t *testing.T) {
	healed := doneRound("divergent", "equal", "wrong")
	healed.Replicas[1].Heal = true
	for want, round := range map[string]*tierqv1.CheckRound{
		"the fleet heals it": healed,
		"`tierq shard rebuild q/0 --host 2 --tenant acme`": doneRound("divergent", "equal", "wrong"),
		"tierq shard release q/0":                          doneRound("divergent", "wrong", "wrong"),
		"none is known to be wrong":                        doneRound("divergent_undecided", "different", "different"),
		"no rebuild helps":                                 doneRound("flawed", "equal", "equal"),
		"which is not a fault":                             doneRound("not_compared", "not_compared", "not_compared"),
		"the verdict is newer":                             doneRound("newer", "equal", "equal"),
	} {
		s := (&checkShell{rounds: []*tierqv1.CheckRound{round, equalRound()}}).start(t, "2")
		out, errs := s.exits(exitRefused, "shard check q --tenant acme")
		require.Contains(t, errs, want)
		require.Regexp(t, `\n1 +2 +7 +equal`, out, "the next partition is checked too")
	}
}

func TestShardCheckBeginsAgain(t *testing.T) { fleettest.Run(t, testShardCheckBeginsAgain) }

func testShardCheckBeginsAgain(t *testing.T) {
	reading := &tierqv1.CheckRound{Id: 1, Index: 5, Phase: "digest",
		Replicas: []*tierqv1.CheckedReplica{{Host: 1, ReadBytes: 1 << 20, SizeBytes: 4 << 20}}}
	s := (&checkShell{rounds: []*tierqv1.CheckRound{reading, nil, doneRound("equal", "equal")}}).start(t, "2")
	out, errs := s.exits(exitOK, "shard check q/1 --json")
	require.JSONEq(t, `[{"partition":1,"shard":2,"index":7,"verdict":"equal","replica":1,"host":1,"outcome":"equal",
		"keys":3,"root":"","reason":""}]`, out)
	require.Contains(t, errs, "host 1 1.0 of 4.0 MiB")
	require.Contains(t, errs, "another round has begun")
	require.Equal(t, []uint32{1, 1}, s.begun)

	_, errs = s.exits(exitUnreachable, "shard check q/1")
	require.Contains(t, errs, "5 rounds were lost")
}

func TestShardCheckPassesOverOlderHosts(t *testing.T) {
	fleettest.Run(t, testShardCheckPassesOverOlderHosts)
}

func testShardCheckPassesOverOlderHosts(t *testing.T) {
	s := (&checkShell{rounds: []*tierqv1.CheckRound{equalRound()}}).start(t, "1")
	for _, line := range []string{"shard check q", "shard diff q", "shard release q --host 1 --yes"} {
		_, errs, exit := s.run(strings.Fields(line)...)
		require.Equal(t, exitUnreachable, exit)
		require.Contains(t, errs, "runs an older version")
	}
	s.ok("shard", "check", "q", "--addr", strings.Join(append(s.fleet.Addrs(), s.addr), ","))
}

// A host of the first release demands an operator for every call that it does not know.
func TestAnAdminAtAnOlderHost(t *testing.T) { fleettest.Run(t, testAnAdminAtAnOlderHost) }

func testAnAdminAtAnOlderHost(t *testing.T) {
	refusal := code.New(code.NotPermitted, "the token lacks the role for this: operator")
	s := (&checkShell{statusErr: clienttest.Refusal(refusal)}).start(t, "1")
	s.exits(exitOK, "shard digest q")
	out, _ := s.exits(exitOK, "doctor q")
	require.NotContains(t, out, "standing")
}

func TestShardCommandsRefuseBadUse(t *testing.T) { fleettest.Run(t, testShardCommandsRefuseBadUse) }

func testShardCommandsRefuseBadUse(t *testing.T) {
	s := (&checkShell{status: statusOf(nil, "ok", "ok")}).start(t, "2")
	for line, want := range map[string]string{
		"shard check acme/q/x":           "use a number from 0",
		"shard check q/4294967296":       "use a number from 0",
		"shard diff /0":                  "queue name",
		"shard digest q/0 --partition 1": "leave out --partition",
		"shard diff q --limit 1001":      "use 1 to 1000",
		"shard release q/0":              "give --host",
		"shard release q --host 1":       "name one, such as q/0",
		"shard release q/0 --host 9":     "has no full replica",
	} {
		_, errs := s.exits(exitUsage, line)
		require.Contains(t, errs, want)
	}
}

func TestShardDiffShowsAllSides(t *testing.T) { fleettest.Run(t, testShardDiffShowsAllSides) }

func testShardDiffShowsAllSides(t *testing.T) {
	s := (&checkShell{status: statusOf(equalRound()), diff: &tierqv1.ShardDiffResponse{
		Round: doneRound("divergent", "equal", "wrong"), Omitted: 4,
		Differences: []*tierqv1.KeyDifference{{Key: []byte{2, 9}, Name: "message 9", Sides: []*tierqv1.KeySide{
			{ReplicaId: 1, Host: 1, Text: "a\x1b[2J\nb", Hash: "ab", SizeBytes: 30},
			{ReplicaId: 2, Host: 2, Missing: true},
		}}},
	}}).start(t, "1")
	out, _ := s.exits(exitOK, "shard diff q/0")
	require.Equal(t, `PARTITION  SHARD  INDEX  CHECKED               VERDICT    LAST_VERDICT  KEYS  OMITTED  INCOMPLETE
0          2      7      2001-09-09T01:46:40Z  divergent  equal         5     4        -

PARTITION  KEY        HOST  OUTCOME  BYTES  HASH  VALUE
0          message 9  1     equal    30     ab    a [2J b
0          message 9  2     wrong    0      -     (missing)
`, out)
	out, _ = s.exits(exitOK, "shard diff q --json")
	require.Contains(t, out, `"differences":[{"key":"message 9","host":1,`)
	require.Contains(t, out, `"missing":true,"replica":2,"key_hex":"0209"}]}]`)
}

func TestShardReleaseNeedsYes(t *testing.T) { fleettest.Run(t, testShardReleaseNeedsYes) }

func testShardReleaseNeedsYes(t *testing.T) {
	s := (&checkShell{status: statusOf(nil, "ok", "quarantined", "disputed", "disputed")}).start(t, "1")
	_, errs := s.exits(exitRefused, "shard release q --host 2")
	require.Regexp(t, "nothing was changed.*--yes.*prefer `tierq shard rebuild q/0 --host 2`", errs)
	s.exits(exitRefused, "shard release q --host 3 --yes")
	out, _ := s.exits(exitOK, "shard release q --host 1 --yes")
	require.Contains(t, out, "not quarantined")
	require.Empty(t, s.released)
	out, _ = s.exits(exitOK, "shard release q --host 2 --yes --json")
	require.Contains(t, out, `"result":"released"`)
	require.Equal(t, []uint64{2}, s.released)
}

// The replicas answer at different indexes, so only the rounds can tell.
func TestDoctorAndDigestOnABusyQueue(t *testing.T) {
	fleettest.Run(t, testDoctorAndDigestOnABusyQueue)
}

func testDoctorAndDigestOnABusyQueue(t *testing.T) {
	overdue := statusOf(equalRound(), "ok", "ok")
	overdue.Replicas[1].Overdue = true
	undecided := doneRound("divergent_undecided", "different", "different")
	for _, c := range []struct {
		status         *tierqv1.CheckStatusResponse
		exit           int
		doctor, digest string
	}{
		{statusOf(equalRound(), "ok", "ok"), exitOK, `digests +ok`, `bb +- +ok +7 +2001\S+ +equal`},
		{statusOf(nil, "ok", "ok"), exitOK, `digests +warn +q +not compared`, `bb +- +ok +0 +- +-`},
		{statusOf(doneRound("equal", "equal"), "ok", "ok"), exitOK, `digests +warn`, `bb +- +ok +0 +- +-`},
		{overdue, exitOK, `checkpoints +warn +q/0 .*host 2 is overdue`, `equal`},
		{statusOf(nil, "ok", "quarantined"), exitRefused, `standing +fail .*host 2 is quarantined`, `quarantined`},
		{statusOf(nil, "quarantined", "quarantined"), exitRefused, `standing +fail .*shard release`, `quarantined`},
		{statusOf(undecided, "disputed", "disputed"), exitRefused, `standing +fail .*differ`, `disputed .*different`},
		{statusOf(undecided, "disputed", "ok"), exitRefused, `standing +fail .*differ`, `disputed`},
		{statusOf(nil, "disputed", "ok"), exitOK, `standing +ok`, `disputed`}, // The rival was rebuilt.
		{statusOf(nil, "flawed", "flawed"), exitRefused, `standing +fail .*bad record`, `flawed`},
	} {
		s := (&checkShell{status: c.status}).start(t, "1")
		s.fleet.SetDigests([]*tierqv1.ReplicaDigest{
			{ReplicaId: 1, Host: 1, AppliedIndex: 9, Digest: "aa"},
			{ReplicaId: 2, Host: 2, AppliedIndex: 8, Digest: "bb"},
		})
		out, _ := s.exits(c.exit, "doctor q")
		require.Regexp(t, c.doctor, out)
		out, _ = s.exits(c.exit, "shard digest q/0")
		require.Regexp(t, c.digest, out)
	}
}

func TestDoctorGoesOnBehindLeaderlessQueues(t *testing.T) {
	fleettest.Run(t, testDoctorGoesOnBehindLeaderlessQueues)
}

func testDoctorGoesOnBehindLeaderlessQueues(t *testing.T) {
	s := newShell(t, 2)
	for _, name := range []string{"a", "b", "c"} {
		s.ok("queue", "create", name)
	}
	s.fleet.SetLeader(0)
	s.fleet.SetPartitionLeader("c", 0, 1)
	s.fleet.SetHook(func(c clienttest.Call) clienttest.Fate {
		if c.Procedure == "ListGroups" && c.Queue != "c" {
			return clienttest.Fate{Err: code.New(code.NoLeader, "")}
		}
		return clienttest.Fate{}
	})
	out, _, exit := s.run("doctor")
	require.Equal(t, exitRefused, exit)
	require.Regexp(t, `leader +ok +1 .*\nleader +fail +a/0 .*\nleader +fail +b/0`, out)
	require.Regexp(t, `digests +ok +1`, out)
}
