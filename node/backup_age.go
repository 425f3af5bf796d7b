package node

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierq/tierq/host"
)

var (
	descBackupAge = prometheus.NewDesc("tierq_backup_age_seconds",
		"Time since the last verified backup of all tenants began. Without a backup, the time since this host "+
			"joined the fleet. Absent in a development fleet, and while the fleet has no queues or an upgrade is "+
			"unfinished.", nil, nil)
	descBackupTime = prometheus.NewDesc("tierq_backup_last_success_timestamp_seconds",
		"When the last verified backup of all tenants began, as a Unix time. 0 means never. Absent whenever the "+
			"backup's age is.", nil, nil)
)

// expectBackups makes a host report the age of its fleet's last backup. A development fleet needs no backup.
func (n *Node) expectBackups() {
	if n.cfg.dev {
		return
	}
	age, _ := host.AgeAtStart(n.cfg.Data) // Without it, the age counts from this start.
	n.member.ExpectBackups(time.Now().Add(-age))
	n.probes.collector.Add("backups", prometheus.CollectorFunc(n.collectBackups))
}

func (n *Node) collectBackups(ch chan<- prometheus.Metric) {
	v := n.member.View()
	if s := n.member.BackupStatus(v); s != nil && len(v.Owners()) > 0 {
		ch <- prometheus.MustNewConstMetric(descBackupAge, prometheus.GaugeValue, float64(s.AgeMs/1000))
		ch <- prometheus.MustNewConstMetric(descBackupTime, prometheus.GaugeValue, float64(s.LastUnixMs/1000))
	}
}
