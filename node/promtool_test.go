//go:build promtool

package node

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/require"
	"gopkg.in/yaml.v3"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

const (
	rulesFile     = "../docs/operate/alerts.yaml"
	dashboardFile = "../docs/operate/dashboard.json"
)

// recording is the scrapes of a fleet, which promtool takes as a minute apart, and what queries must return on them.
type recording struct {
	*partitionFleet
	scrapes []map[string]string // values by series
	checks  []any
}

// scrape reads /metrics of every host, once its replicas have applied what was acknowledged.
func (r *recording) scrape() {
	values := map[string]string{}
	for _, n := range r.d.Nodes {
		for _, q := range n.member.View().AllQueues() {
			for _, shard := range q.Shards {
				for n.APIAddr() != nil && n.raft.ReadIndex(r.ctx, shard) != nil {
					require.NoError(r, r.ctx.Err())
				}
			}
		}
		res, err := http.Get("http://" + n.AdminAddr().String() + "/metrics")
		require.NoError(r, err)
		parser := expfmt.NewTextParser(model.UTF8Validation)
		families, err := parser.TextToMetricFamilies(res.Body)
		require.NoError(r, err)
		require.NoError(r, res.Body.Close())
		samples, err := expfmt.ExtractSamples(&expfmt.DecodeOptions{}, slices.Collect(maps.Values(families))...)
		require.NoError(r, err)
		for _, s := range samples {
			s.Metric["instance"] = model.LabelValue(itoa(n.id))
			if name := s.Metric.String(); strings.HasPrefix(name, "tierq_") {
				values[name] = s.Value.String()
			}
		}
	}
	r.scrapes = append(r.scrapes, values)
}

// hold repeats the last scrape. change, if not nil, edits each copy.
func (r *recording) hold(minutes int, change func(values map[string]string, minute int)) {
	for minute := range minutes {
		values := maps.Clone(r.scrapes[len(r.scrapes)-1])
		if change != nil {
			change(values, minute)
		}
		r.scrapes = append(r.scrapes, values)
	}
}

// expect demands that the samples of a query at the last scrape add up to want.
func (r *recording) expect(query string, want float64) {
	r.checks = append(r.checks, map[string]any{
		"expr": "sum(" + query + ") or vector(0)", "eval_time": fmt.Sprint(len(r.scrapes)-1, "m"),
		"exp_samples": []any{map[string]any{"labels": "{}", "value": want}},
	})
}

func (r *recording) expectAlert(name string, firing bool) {
	r.expect(`max(ALERTS{alertstate="firing", alertname="`+name+`"})`, bit(firing))
}

func (r *recording) evaluate(t *testing.T) {
	series := map[string][]string{}
	for minute, values := range r.scrapes {
		for name, v := range values {
			if series[name] == nil {
				series[name] = slices.Repeat([]string{"stale"}, len(r.scrapes))
			}
			series[name][minute] = v
		}
	}
	var input []any
	for name, values := range series {
		input = append(input, map[string]string{"series": name, "values": strings.Join(values, " ")})
	}
	rules, err := filepath.Abs(rulesFile)
	require.NoError(t, err)
	text, err := yaml.Marshal(map[string]any{
		"rule_files": []string{rules},
		"tests":      []any{map[string]any{"interval": "1m", "input_series": input, "promql_expr_test": r.checks}},
	})
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "test.yaml")
	require.NoError(t, os.WriteFile(file, text, 0o600))
	out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", file).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// panelQueries returns the dashboard's queries by the title of their panel.
func panelQueries(t *testing.T) map[string][]string {
	raw, err := os.ReadFile(dashboardFile)
	require.NoError(t, err)
	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	require.NoError(t, json.Unmarshal(raw, &board))
	queries := map[string][]string{}
	for _, p := range board.Panels {
		for _, target := range p.Targets {
			queries[p.Title] = append(queries[p.Title], target.Expr)
		}
	}
	return queries
}

// TestRulesOnARealFleet evaluates the alert rules and the dashboard with promtool: `make alerts`.
func TestRulesOnARealFleet(t *testing.T) {
	d, ctx := devFleet(t)
	r := &recording{partitionFleet: &partitionFleet{T: t, d: d, ctx: ctx}}
	r.c = r.client(client.Options{})
	r.queue("q", 2, nil)
	_, err := r.c.CreateGroup(ctx, &tierqv1.CreateGroupRequest{Queue: "q", Name: "g"})
	require.NoError(t, err)
	r.scrape()
	r.recordDeadLetters()
	quiet := r.scrapes[len(r.scrapes)-1]
	r.recordBacklog()
	r.recordFullQueue()
	for _, queries := range panelQueries(t) {
		for _, query := range queries {
			if !strings.Contains(query, "tierq_certificate") { // The fleet has no TLS.
				// A rate needs two scrapes in its range.
				r.expect("absent("+strings.ReplaceAll(query, "[1m]", "[5m]")+")", 0)
			}
		}
	}
	t.Run("traffic", r.evaluate)
	t.Run("restart of a follower", func(t *testing.T) { testRestartRaisesNothing(t, quiet) })
	t.Run("rounds without a finding", func(t *testing.T) { testQuietRoundsRaiseNothing(t, quiet) })
	t.Run("faults", func(t *testing.T) { testFaultsRaiseAlerts(t, quiet) })
	t.Run("one copy is no fault of a single server", func(t *testing.T) {
		r := &recording{scrapes: []map[string]string{maps.Clone(quiet)}}
		require.Positive(t, setSeries(r.scrapes[0], `tierq_(data_copies|full_voters)`, 1))
		r.hold(8, nil)
		r.expectAlert("TierQOneDataCopy", false)
		r.evaluate(t)
	})
}

func (r *recording) publish(queue string, n int) {
	_, err := r.c.Publish(r.ctx, queue, make([]client.Message, n)...)
	require.NoError(r, err)
}

func (r *recording) recordDeadLetters() {
	r.publish("q", 6)
	r.publish("q", 7)
	for rejected := 0; rejected < 3; {
		ds, err := r.c.Receive(r.ctx, "q", "g", client.ReceiveOptions{Partition: new(uint32(0))})
		require.NoError(r, err)
		for _, m := range ds {
			_, err := r.c.Reject(r.ctx, "q", "g", "bad", m.Receipt)
			require.NoError(r, err)
			rejected++
		}
	}
	r.scrape()
	panels := panelQueries(r.T)
	r.expect(panels["Backlog by group"][0], 10)
	r.expect(panels["Dead letters by group"][0], 3)
	r.expectAlert("TierQDeadLetters", true)
	r.hold(15, nil)
	r.expectAlert("TierQDeadLetters", false)
	_, err := r.c.RedriveSelected(r.ctx, &tierqv1.RedriveDeadLettersRequest{Queue: "q", Group: "g", Limit: 1})
	require.NoError(r, err)
	r.scrape()
	r.expect(panels["Dead letters by group"][0], 2)
	r.expectAlert("TierQDeadLetters", false)
}

// recordBacklog lets a backlog grow for 40 minutes from 6,000 messages, and again from 12,000.
func (r *recording) recordBacklog() {
	for _, firing := range []bool{false, true} {
		r.publish("q", 6000)
		for range 8 {
			r.publish("q", 10)
			r.scrape()
			r.hold(4, nil)
		}
		r.expectAlert("TierQBacklogGrows", firing)
	}
	r.hold(20, nil)
	r.expectAlert("TierQBacklogGrows", false)
}

func (r *recording) recordFullQueue() {
	r.expectAlert("TierQQueueFull", false)
	r.queue("small", 1, &tierqv1.QueueOptions{MaxMessages: 5})
	r.publish("small", 5)
	_, err := r.c.ListGroups(r.ctx, "nowhere") // for the panel of refusals
	require.Error(r, err)
	r.scrape()
	r.hold(6, nil)
	r.expectAlert("TierQQueueFull", true)
}

// setSeries sets the series that match pattern and returns their number.
func setSeries(values map[string]string, pattern string, v any) (n int) {
	re := regexp.MustCompile(pattern)
	for name := range values {
		if re.MatchString(name) {
			values[name] = fmt.Sprint(v)
			n++
		}
	}
	return n
}

// A replica that starts knows no leader, and its counters rise as it applies the log again.
func testRestartRaisesNothing(t *testing.T, quiet map[string]string) {
	r := &recording{scrapes: []map[string]string{maps.Clone(quiet)}}
	setSeries(r.scrapes[0], `^tierq_leader_epoch`, 2)
	r.hold(2, func(values map[string]string, _ int) {
		require.Positive(t, setSeries(values, `^tierq_(leader_epoch|group_dead).*instance="2"`, 0))
	})
	r.scrapes = append(r.scrapes, r.scrapes[0])
	r.expectAlert("TierQLeaderChanged", false)
	r.expectAlert("TierQDeadLetters", false)
	r.expect(panelQueries(t)["Elections"][0], 0)
	r.evaluate(t)
}

func testQuietRoundsRaiseNothing(t *testing.T, quiet map[string]string) {
	r := &recording{scrapes: []map[string]string{maps.Clone(quiet)}}
	r.hold(8, func(values map[string]string, minute int) {
		require.Positive(t, setSeries(values, `^tierq_check_.*"(equal|not_compared|sound)"`, minute))
	})
	r.expectAlert("TierQReplicasDiffered", false)
	r.expectAlert("TierQScrubFailed", false)
	r.evaluate(t)
}

// testFaultsRaiseAlerts covers the other rules. It writes into a real scrape the values that a fault would give.
func testFaultsRaiseAlerts(t *testing.T, quiet map[string]string) {
	faults := []struct {
		alert, series        string
		good, bad, perMinute int
		patience             int  // The rule is silent for so many minutes of the fault.
		absent               bool // A healthy fleet without TLS has no such series.
	}{
		{alert: "TierQNoLeader", series: `tierq_quorum_state`, bad: 3},
		{alert: "TierQReadOnly", series: `tierq_quorum_state`, bad: 2},
		{alert: "TierQQuorumSoft", series: `tierq_quorum_state`, bad: 1},
		{alert: "TierQQuarantined", series: `tierq_quorum_state`, bad: 4},
		{alert: "TierQQuarantined", series: `tierq_replica_quarantined`, bad: 1, absent: true},
		{alert: "TierQCatalogDiffers", series: `tierq_catalog_quarantined`, bad: 1},
		{alert: "TierQCatalogDiffers", series: `tierq_catalog_undecided`, bad: 1},
		{alert: "TierQUndecided", series: `tierq_divergent_undecided`, bad: 1, absent: true},
		// One finding, which was healed before any scrape saw a gauge.
		{alert: "TierQReplicasDiffered", series: `tierq_check_rounds_total.*"divergent"`, bad: 1},
		{alert: "TierQScrubFailed", series: `tierq_check_scrubs_total.*"damaged"`, bad: 1},
		{alert: "TierQReplicasFlawed", series: `tierq_check_flawed_replicas`, bad: 1},
		{alert: "TierQCheckOverdue", series: `tierq_check_overdue_replicas`, bad: 1},
		{alert: "TierQOneDataCopy", series: `tierq_data_copies`, good: 2, bad: 1},
		{alert: "TierQCatchUpStuck", series: `tierq_catchup_replicas.*"waiting"`, bad: 1, patience: 29},
		{alert: "TierQColdCatchUpStuck", series: `tierq_cold_replicas_behind`, bad: 5, patience: 29},
		{alert: "TierQCatchUpStuck", series: `tierq_catchup_replicas.*"proving"`, bad: 1, patience: 29},
		{alert: "TierQCatchUpStuck", series: `tierq_catchup_replicas.*"given_up"`, bad: 1, patience: 29},
		{alert: "TierQReplicaDamaged", series: `tierq_replicas_damaged`, bad: 1},
		{alert: "TierQLeaderChanged", series: `tierq_leader_epoch`, good: 2, bad: 3},
		{alert: "TierQHostSilent", series: `tierq_host_heard.host="2"`, good: 1},
		{alert: "TierQWitnessSilent", series: `tierq_host_heard.host="3"`, good: 1},
		{alert: "TierQHostWithoutVote", series: `tierq_host_reachable.host="3".*"raft"`, good: 1},
		{alert: "TierQLinkCut", series: `tierq_host_reachable.host="2".*"peer"`, good: 1},
		{alert: "TierQHostStalled", series: `tierq_host_state.cause="disk".*host="2".*"stalled"`, bad: 1},
		// The stalled host answers no scrape, and one other host tells.
		{alert: "TierQHostStalled", series: `tierq_host_state.cause="engine".*instance="3".*"stalled"`, bad: 1},
		{alert: "TierQHostSlow", series: `tierq_host_state.cause="disk".*host="2".*"slow"`, bad: 1, patience: 1},
		{alert: "TierQHostSlow", series: `tierq_host_state.cause="links".*host="3".*"slow"`, bad: 1, patience: 1},
		{alert: "TierQHostsCutApart", series: `tierq_link_state{state="cut"}`, bad: 1, absent: true},
		{alert: "TierQLinkSlow", series: `tierq_link_state{state="slow"}`, bad: 1, patience: 1, absent: true},
		{alert: "TierQReplicaNotReplaced", series: `tierq_replica_moves.*blocked`, bad: 1},
		{alert: "TierQDiskFilling", series: `tierq_disk_headroom_bytes`, good: 1e9, bad: -1, patience: 9},
		{alert: "TierQDiskLow", series: `tierq_disk_low`, bad: 1},
		{alert: "TierQSlowDisk", series: `tierq_wal_fsync_seconds_bucket.*Inf`, perMinute: 100},
		{alert: "TierQClockDisputed", series: `tierq_clock_disputed`, bad: 1},
		{alert: "TierQClockRefused", series: `tierq_clock_refused`, bad: 1},
		{alert: "TierQStoreStalled", series: `tierq_store_stalled_seconds_total`, perMinute: 30},
		{alert: "TierQStoreStalled", series: `tierq_store_flushing_seconds`, perMinute: 60},
		{alert: "TierQConnectionsRefused", series: `tierq_connections_refused_total`, perMinute: 1},
		{alert: "TierQTenantNearQuota", series: `tierq_tenant_quota_used.*leases`, bad: 290_000},
		{alert: "TierQHostNearBound", series: `tierq_host_bound_used.*streams`, bad: 11_000},
		{alert: "TierQCertificateEnds", series: `tierq_certificate_expiry_seconds`, good: 1e7, bad: 60, absent: true},
		{alert: "TierQDeadLettersParked", series: `tierq_outbox_parked_seconds`, perMinute: 60, absent: true},
		{alert: "TierQMessagesUnprocessed", series: `tierq_group_ended_total.*end="expired"`, bad: 777},
		{alert: "TierQMessagesUnprocessed", series: `tierq_group_ended_total.*end="dropped"`, perMinute: 1},
		{alert: "TierQMessagesUnprocessed", series: `tierq_partition_lost_without_group_total`, bad: 1, absent: true},
		{alert: "TierQMessagesUnprocessed", series: `tierq_partition_unmatched_total`, bad: 1, absent: true},
		{alert: "TierQGrowthStandsStill", series: `tierq_queue_growing_seconds`, perMinute: 60, absent: true},
		{alert: "TierQScheduleStuck", series: `tierq_schedule_stuck`, bad: 1, absent: true},
		{alert: "TierQInodesLow", series: `tierq_disk_free_inodes_ratio`, good: 1, absent: true},
		{alert: "TierQMemoryLow", series: `tierq_memory_low`, bad: 1, absent: true},
		{alert: "TierQIssuerDown", series: `tierq_issuer_up`, good: 1, absent: true},
		{alert: "TierQTrailStalled", series: `tierq_trail_wait_seconds`, perMinute: 60, absent: true},
		{alert: "TierQTrailStalled", series: `tierq_trail_lost_total`, bad: 1, absent: true},
		{alert: "TierQBackupOverdue", series: `tierq_backup_age_seconds`, good: 90_000, bad: 130_000, patience: 9,
			absent: true},
		{alert: "TierQStandbyBehind", series: `tierq_standby_lag_seconds{standby="3"}`, good: 1, bad: 10, patience: 1,
			absent: true},
		{alert: "TierQStandbyUncovered", series: `tierq_standby_uncovered_partitions`, bad: 1, patience: 9,
			absent: true},
		{alert: "TierQRefusals", series: `tierq_refusals_total{code="QUEUE_FULL"}`, perMinute: 600, absent: true},
	}
	covered := []string{"TierQDeadLetters", "TierQBacklogGrows", "TierQQueueFull"}
	for _, f := range faults {
		covered = append(covered, f.alert)
		t.Run(f.alert, func(t *testing.T) {
			r := &recording{scrapes: []map[string]string{maps.Clone(quiet)}}
			if f.absent {
				r.scrapes[0][f.series] = ""
			}
			require.Positive(t, setSeries(r.scrapes[0], f.series, f.good), "no host exposes %s", f.series)
			r.hold(8, nil)
			r.hold(f.patience, func(values map[string]string, _ int) { setSeries(values, f.series, f.bad) })
			r.expectAlert(f.alert, false)
			r.hold(8, func(values map[string]string, minute int) {
				setSeries(values, f.series, f.bad+(minute+1)*f.perMinute)
			})
			r.expectAlert(f.alert, true)
			r.evaluate(t)
		})
	}
	rules, err := os.ReadFile(rulesFile)
	require.NoError(t, err)
	for _, m := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(string(rules), -1) {
		require.Contains(t, covered, m[1], "no case makes this rule fire")
	}
}
