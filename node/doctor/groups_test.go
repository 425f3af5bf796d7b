package doctor

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func titles(e *Examination) (all []string) {
	for _, g := range e.Groups() {
		all = append(all, g.Result+": "+g.Title)
	}
	return all
}

func TestEveryProblemHasTitlesAndARemedy(t *testing.T) {
	for p := callersOwn + 1; p < problemCount; p++ {
		d := problems[p]
		require.NotEmpty(t, d.check, "problem %d", p)
		assert.Contains(t, []string{Warn, Fail}, d.result, d.check)
		assert.Regexp(t, "^[A-Z`].*`.*\\.$", d.remedy, "%s: sentences with a command", d.check)
		assert.LessOrEqual(t, strings.Count(d.remedy, ". "), 1, "%s: at most two sentences", d.check)
		if p != noCatalogLeader && p != singleServer {
			assert.Contains(t, d.many, "{n}", d.check)
		}
		e := new(Examination)
		for host := range uint64(2) {
			e.find(p, ofHost(host))
			assert.Regexp(t, `^[A-Z2][^{}.]+$`, e.Groups()[0].Title, d.check)
		}
	}
}

func TestRemediesNameWhatExists(t *testing.T) {
	read := func(page string) string {
		text, err := os.ReadFile("../../" + page)
		require.NoError(t, err)
		return string(text)
	}
	runbook, reference := read("docs/operate/runbook.md"), read("docs/reference/cli.md")
	entry, flag := regexp.MustCompile(`RB-\d+`), regexp.MustCompile(`--[a-z-]+`)
	command := regexp.MustCompile("`(tierq(?: [a-z][a-z-]*)+)([^`]*)`")
	for _, d := range problems {
		for _, name := range entry.FindAllString(d.remedy, -1) {
			assert.True(t, strings.Contains(runbook, "\n## "+name+" "), "%s names %s", d.check, name)
		}
		for _, m := range command.FindAllStringSubmatch(d.remedy, -1) {
			_, section, found := strings.Cut(reference, "\n## "+m[1]+"\n")
			assert.True(t, found, "%s names %s", d.check, m[1])
			section, _, _ = strings.Cut(section, "\n## ")
			for _, name := range flag.FindAllString(m[2], -1) {
				assert.Regexp(t, "`(-\\w, )?"+name+"[ `]", section, "%s names %s", d.check, m[0])
			}
		}
	}
}

func TestGroupsOfAFleetWithAHostDown(t *testing.T) {
	require.Empty(t, surveyOf(3, false).examine(true).Groups())

	s := surveyOf(1200, true)
	s.queues[7].Partitions[0].LeaderHost = 0
	e := s.examine(true)
	require.Equal(t, []string{
		"fail: Partition acme/q7/0 has no leader",
		"warn: Host 2 is silent",
		"warn: 1,199 partitions have a replica that is down or behind",
		"warn: 1,200 partitions keep new messages on one disk",
		"warn: 1,200 partitions would be unavailable if one more host stopped",
	}, titles(e))
	groups := e.Groups()
	require.EqualValues(t, 2, groups[1].Examples[0].Host)
	require.EqualValues(t, 2400, groups[4].Count, "a row for each of two hosts")
	require.Len(t, groups[3].Examples, 10)
	require.EqualExportedValues(t, &tierqv1.Finding{
		Subject: "acme/q9/0", Detail: "only 1 disk holds new messages", Tenant: "acme", Queue: "q9",
	}, groups[3].Examples[9])
	require.EqualExportedValues(t, s.examine(false).Groups(), groups, "Brief changes no group")
}

func TestTitles(t *testing.T) {
	standing := func(replicas ...*tierqv1.ReplicaStanding) func(*Examination) {
		return func(e *Examination) {
			e.Standing(Partition{Queue: "q"}, &tierqv1.CheckStatusResponse{Replicas: replicas})
		}
	}
	parked := &tierqv1.ParkedExport{}
	scarce := &tierqv1.QuotaUse{Used: 9, Limit: 10}
	for want, examine := range map[string]func(*Examination){
		"warn: 2 hosts are silent": func(e *Examination) { e.Fleet(fleetOf(2, 3)) },
		"warn: Host 4 may open too few files": func(e *Examination) {
			e.OpenFiles(4, &tierqv1.OpenFiles{Limit: 256, Advised: 4096})
		},
		"warn: Other machines cannot reach host 1": func(e *Examination) {
			e.Hosts(&tierqv1.ListHostsResponse{Hosts: []*tierqv1.FleetHost{{Id: 1, Raft: ":1", Peer: ":2"}, {Id: 2}}})
		},
		"warn: Tenant acme is at or near a quota": func(e *Examination) {
			e.Tenants([]*tierqv1.Tenant{{Name: "acme", Groups: scarce, Leases: scarce}})
		},
		"warn: The dead letters of group q/g cannot move to their dead-letter queue": func(e *Examination) {
			q := queueOf("q", on(1, 2, 3), on(1, 2, 3))
			e.Queue("", q, []*tierqv1.Group{{Name: "g", Partitions: []*tierqv1.Group{
				{HomeHost: 1, Parked: parked}, {Partition: 1, HomeHost: 2, Parked: parked}}}})
		},
		"warn: 2 replicas are overdue for a comparison": standing(
			&tierqv1.ReplicaStanding{Host: 1, Overdue: true}, &tierqv1.ReplicaStanding{Host: 2, Overdue: true}),
		"fail: A quarantined replica of q/0 waits for you": standing(
			&tierqv1.ReplicaStanding{Host: 1}, &tierqv1.ReplicaStanding{Host: 2, Standing: "quarantined"}),
		"fail: Partition q/0 has no sound replica": standing(&tierqv1.ReplicaStanding{Standing: "quarantined"}),
	} {
		e := new(Examination)
		e.Fleet(fleetOf())
		examine(e)
		assert.Equal(t, []string{want}, titles(e))
	}
}

func TestAGraveProblemIsNotHiddenInItsCheck(t *testing.T) {
	e := &Examination{Brief: true}
	e.Fleet(fleetOf())
	for _, q := range surveyOf(20, true).queues {
		e.Queue("", q, nil)
	}
	e.Queue("", queueOf("pay", inState(on(1, 2, 3), stateReadOnly, 2)), nil)
	g := e.Groups()[0]
	require.Equal(t, "Partition pay/0 refuses publishes; 20 partitions have a replica that is down or behind", g.Title)
	require.Equal(t, problems[quorumReadOnly].remedy, g.Remedy)
	require.EqualValues(t, 21, g.Count)
	require.Len(t, g.Examples, 10)
	require.Equal(t, "pay", g.Examples[0].Queue)
}

func TestGroupsHoldTheCallersFindings(t *testing.T) {
	e := new(Examination)
	e.Fleet(fleetOf(2))
	e.Check("hosts", "host 4", false, Warn, "no report")
	e.Check("disk", "host 1", true, Fail, "")
	for range 11 {
		e.Check("disk", "host 4", false, Fail, "open %s", "\xff")
	}
	require.Equal(t, []string{"fail: The check disk did not pass", "warn: Host 2 is silent"}, titles(e))
	groups := e.Groups()
	require.Equal(t, []uint32{11, 2}, []uint32{groups[0].Count, groups[1].Count})
	require.Len(t, groups[0].Examples, 10)
	_, err := proto.Marshal(groups[0])
	require.NoError(t, err)
}
