package node

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
)

var descAccount = prometheus.NewDesc("tierq_group_messages",
	"The group's messages by state: ready, in_flight, retrying, delayed, blocked or dead. All but dead add up to "+
		"tierq_group_unfinished. Only the home has this series.",
	[]string{"queue", "partition", "group", "state"}, nil)

var descThrottled = prometheus.NewDesc("tierq_group_throttled",
	"Ready messages of the group that wait for a rate limit, a per-key limit, or a hold. Only the home has this "+
		"series.",
	[]string{"queue", "partition", "group"}, nil)

var descPrioritized = prometheus.NewDesc("tierq_group_prioritized",
	"The group's unfinished messages by priority, from 1 on. Only the home has this series, and only for priorities "+
		"that have such messages.",
	[]string{"queue", "partition", "group", "priority"}, nil)

// collectAccount gives the series that only a group's home has.
func collectAccount(ch chan<- prometheus.Metric, g *GroupStats, queueName, partition string) {
	a := g.Account
	if a == nil {
		return
	}
	gauge := func(d *prometheus.Desc, n uint64, state ...string) {
		labels := append([]string{queueName, partition, g.Name}, state...)
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(n), labels...)
	}
	gauge(descAccount, a.Ready, "ready")
	gauge(descAccount, a.InFlight, "in_flight")
	gauge(descAccount, a.Retrying, "retrying")
	gauge(descAccount, a.Delayed, "delayed")
	gauge(descAccount, a.Blocked, "blocked")
	gauge(descAccount, a.Dead, "dead")
	gauge(descThrottled, a.Throttled)
	for priority, n := range a.ByPriority {
		if n > 0 {
			gauge(descPrioritized, n, strconv.Itoa(priority))
		}
	}
	gauge(descFlight, a.InFlight)
	var waiting uint64
	if g.AtHome != nil {
		waiting = uint64(g.AtHome.Waiters)
	}
	gauge(descWaiting, waiting)
}
