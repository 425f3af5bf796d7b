package backup

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// DefaultTenant is the name of the tenant that every fleet has.
const DefaultTenant = catalog.DefaultTenant

// Tenant is one tenant of a backup.
type Tenant struct {
	Name   string `json:"name"`
	Quotas Quotas `json:"quotas"`
}

// Quotas are a tenant's quotas as an operator has set them; 0: not set.
type Quotas struct {
	MaxQueues     uint32 `json:"max_queues,omitempty"`
	PublishRate   uint32 `json:"publish_rate,omitempty"`
	MaxBytes      uint64 `json:"max_bytes,omitempty"`
	MaxPartitions uint32 `json:"max_partitions,omitempty"`
	MaxGroups     uint32 `json:"max_groups,omitempty"`
	MaxLeases     uint32 `json:"max_leases,omitempty"`
	MaxStreams    uint32 `json:"max_streams,omitempty"`
}

func quotasOf(t *tierqv1.Tenant) Quotas {
	return Quotas{
		MaxQueues: t.GetMaxQueues(), PublishRate: t.GetPublishRate(), MaxBytes: t.GetMaxBytes(),
		MaxPartitions: t.GetMaxPartitions(), MaxGroups: t.GetMaxGroups(),
		MaxLeases: t.GetMaxLeases(), MaxStreams: t.GetMaxStreams(),
	}
}

func quotasInCatalog(t catalog.Tenant) Quotas {
	return Quotas{
		MaxQueues: t.MaxQueues, PublishRate: t.PublishRate, MaxBytes: t.MaxBytes,
		MaxPartitions: t.Limits.MaxPartitions, MaxGroups: t.Limits.MaxGroups,
		MaxLeases: t.Limits.MaxLeases, MaxStreams: t.Limits.MaxStreams,
	}
}

// request returns what PutTenant takes to replace all quotas of a tenant.
func (q Quotas) request(tenant string) *tierqv1.Tenant {
	return &tierqv1.Tenant{
		Name: tenant, MaxQueues: q.MaxQueues, PublishRate: q.PublishRate, MaxBytes: q.MaxBytes,
		MaxPartitions: &q.MaxPartitions, MaxGroups: &q.MaxGroups, MaxLeases: &q.MaxLeases, MaxStreams: &q.MaxStreams,
	}
}

// nameTenants lists the saved ones of a fleet's tenants in a new manifest. A fleet that makes no use of tenants keeps
// version 1, which older programs read too. They refuse version 2, so they cannot put a queue into the wrong tenant.
func (m *Manifest) nameTenants(saved []Tenant, inFleet int) {
	if inFleet > 1 || saved[0] != (Tenant{Name: DefaultTenant}) {
		m.Version, m.Tenants = versionTenants, saved
	}
}

// newQueue begins the record of a queue.
func (m *Manifest) newQueue(tenant, name string) Queue {
	if len(m.Tenants) == 0 {
		return Queue{Name: name}
	}
	return Queue{Tenant: tenant, Name: name}
}

// tenantMark stands between tenant and queue in a file's name. No name contains it.
const tenantMark = "@"

// fileOf names the stream of a partition. The name has the tenant only if two queues might otherwise share it.
func (m *Manifest) fileOf(q *Queue, partition int) string {
	if len(m.Tenants) > 1 && q.Tenant != DefaultTenant {
		return q.Tenant + tenantMark + fileOf(q.Name, partition)
	}
	return fileOf(q.Name, partition)
}

// FullName names a queue among those of all tenants, as metrics do: TENANT/QUEUE, or QUEUE in the default tenant.
func FullName(tenant, queue string) string {
	if cmp.Or(tenant, DefaultTenant) == DefaultTenant {
		return queue
	}
	return tenant + "/" + queue
}

// restoreID names the restores of one queue to the fleet. The fleet tells restores with one id apart by a weak hash of
// names that tenants choose, so each queue gets an id of its own. Version 1 keeps the backup's id: an older program may
// have begun the restore.
func (m *Manifest) restoreID(q *Queue) uint64 {
	if len(m.Tenants) == 0 {
		return m.BackupID()
	}
	sum := sha256.Sum256([]byte(m.ID + "/" + q.Tenant + "/" + q.Name))
	return binary.BigEndian.Uint64(sum[:]) | 1
}

// checkTenants returns the values that Queue.Tenant may have.
func (m *Manifest) checkTenants() (map[string]bool, error) {
	if len(m.Tenants) > maxTenants {
		return nil, fmt.Errorf("%d tenants", len(m.Tenants))
	}
	known := map[string]bool{"": len(m.Tenants) == 0}
	for _, t := range m.Tenants {
		if !queue.ValidName(t.Name) || t.Name == catalog.StagingTenant || known[t.Name] {
			return nil, fmt.Errorf("tenant %.100q: not a tenant's name, or there twice", t.Name)
		}
		known[t.Name] = true
	}
	return known, nil
}
