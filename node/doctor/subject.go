package doctor

import (
	"fmt"
	"strings"

	"github.com/tierq/tierq/internal/advice"
)

// defaultTenant needs no mention in a name or a command.
const defaultTenant = "default"

// Partition names one partition of a queue. Tenant is empty if the caller's token decides.
type Partition struct {
	Tenant, Queue string
	Number        uint32
}

// String returns QUEUE/NUMBER, or "catalog".
func (p Partition) String() string {
	if p == Catalog {
		return "catalog"
	}
	return fmt.Sprintf("%s/%d", p.Queue, p.Number)
}

// Command returns a `tierq shard` command for the partition, in backquotes and ready to be typed.
func (p Partition) Command(verb string, flags ...any) string {
	if p == Catalog {
		return "`" + strings.TrimSpace("tierq shard "+verb+" --catalog "+fmt.Sprintln(flags...)) + "`"
	}
	words := advice.Flags(strings.Fields(fmt.Sprintln(flags...)))
	if len(words) == 0 {
		return advice.In(p.Tenant, "tierq shard "+verb+" %s", p.String())
	}
	return advice.In(p.Tenant, "tierq shard "+verb+" %s %s", p.String(), words)
}

// prefix goes before the queue's name among the queues of all tenants.
func (p Partition) prefix() string {
	if p.Tenant == "" || p.Tenant == defaultTenant {
		return ""
	}
	return p.Tenant + "/"
}

// subject is what a check looks at. Its text is made only for a finding.
type subject struct {
	Partition
	form form
	name string // of a group, or the whole text of form plain
	host uint64
	// cause is what a finding about the subject would follow from.
	cause cause
}

type form uint8

const (
	plain form = iota
	aHost
	aQueue
	aPartition
	aGroup
	aGroupInPartition
)

func ofHost(id uint64) subject        { return subject{form: aHost, host: id} }
func ofTenant(name string) subject    { return subject{Partition: Partition{Tenant: name}, name: name} }
func ofPartition(p Partition) subject { return subject{Partition: p, form: aPartition} }

func ofQueue(tenant, queue string) subject {
	return subject{Partition: Partition{Tenant: tenant, Queue: queue}, form: aQueue}
}

// on adds the host that a finding is about. The text stays the same.
func (s subject) on(host uint64) subject {
	s.host = host
	return s
}

// counted returns the subject as a title counts it: a group once for all partitions, and a partition once for all
// hosts unless replicas are counted.
func (s subject) counted(perReplica bool) subject {
	s.cause = cause{}
	if s.form == aGroupInPartition {
		s.form = aGroup
	}
	if s.form != aPartition && s.form != plain {
		s.Number = 0
	}
	if s.form != aHost && !perReplica {
		s.host = 0
	}
	return s
}

func (s subject) text(allTenants bool) string {
	prefix := ""
	if allTenants {
		prefix = s.prefix()
	}
	switch s.form {
	case aHost:
		return fmt.Sprintf("host %d", s.host)
	case aQueue:
		return prefix + s.Queue
	case aPartition:
		return prefix + s.Partition.String()
	case aGroup:
		return prefix + s.Queue + "/" + s.name
	case aGroupInPartition:
		return prefix + s.Partition.String() + " " + s.name
	}
	return s.name
}
