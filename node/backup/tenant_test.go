package backup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func tenantsManifest() *Manifest {
	m := goldenManifest()
	m.Queues = nil
	m.nameTenants([]Tenant{{"acme", Quotas{1, 2, 3, 4, 5, 6, 7}}, {Name: "default"}, {Name: "idle"}}, 3)
	for _, name := range []string{"acme/mail", "acme/orders", "default/logs", "default/orders"} {
		q := goldenManifest().Queues[0]
		q.Tenant, q.Name, _ = strings.Cut(name, "/")
		q.Partitions[0].File, q.Partitions[0].Salvaged = m.fileOf(&q, 0), nil
		m.Queues = append(m.Queues, q)
	}
	return m
}

func TestManifestWithTenantsGolden(t *testing.T) {
	b, err := tenantsManifest().Encode()
	require.NoError(t, err)
	path := filepath.Join("testdata", "manifest.v2.json")
	if *rewrite {
		require.NoError(t, os.WriteFile(path, b, 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(want), string(b), "the format has changed")
	m, err := DecodeManifest(want)
	require.NoError(t, err)
	m.Checksum = ""
	require.Equal(t, tenantsManifest(), m)
}

func TestManifestWithTenantsRefuses(t *testing.T) {
	for what, change := range map[string]func(*Manifest){
		"version 1":            func(m *Manifest) { m.Version = 1 },
		"version 1, no list":   func(m *Manifest) { m.Version, m.Tenants = 1, nil },
		"version 3":            func(m *Manifest) { m.Version = 3 },
		"tenant twice":         func(m *Manifest) { m.Tenants[2].Name = "acme" },
		"tenant's name":        func(m *Manifest) { m.Tenants[2].Name = "a/b" },
		"staging tenant":       func(m *Manifest) { m.Tenants[2].Name = "_restore" },
		"unlisted tenant":      func(m *Manifest) { m.Queues[0].Tenant = "other" },
		"queue without tenant": func(m *Manifest) { m.Queues[0].Tenant = "" },
		"queue twice":          func(m *Manifest) { m.Queues[0].Name = "orders" },
		"path":                 func(m *Manifest) { m.Queues[0].Partitions[0].File = "../acme@mail.0.stream" },
	} {
		m := tenantsManifest()
		change(m)
		b, err := m.Encode()
		require.NoError(t, err)
		_, err = DecodeManifest(b)
		require.ErrorIs(t, err, ErrCorrupt, what)
	}
}

// FuzzManifestNames changes names under a right checksum, which FuzzDecodeManifest hardly finds.
func FuzzManifestNames(f *testing.F) {
	f.Add("idle", "orders", "idle@orders.0.stream")
	f.Fuzz(func(t *testing.T, tenant, name, file string) {
		m := tenantsManifest()
		q := &m.Queues[0]
		m.Tenants[2].Name, q.Tenant, q.Name, q.Partitions[0].File = tenant, tenant, name, file
		b, err := m.Encode()
		require.NoError(t, err)
		if _, err := DecodeManifest(b); err != nil {
			require.ErrorIs(t, err, ErrCorrupt)
			return
		}
		require.True(t, filepath.IsLocal(file) && filepath.Base(file) == file, file)
		require.True(t, validFile(m.fileOf(q, 0)))
	})
}

func TestEachQueueHasItsOwnRestoreID(t *testing.T) {
	m, ids := tenantsManifest(), map[uint64]bool{}
	for i := range m.Queues {
		ids[m.restoreID(&m.Queues[i])] = true
	}
	require.Len(t, ids, len(m.Queues))
	old := goldenManifest()
	require.EqualValues(t, 0xfeedf00d, old.restoreID(&old.Queues[0]))
}

func TestWhatGoesWhere(t *testing.T) {
	old, fleet, one := goldenManifest(), tenantsManifest(), tenantsManifest()
	one.Tenants, one.Queues = one.Tenants[:1], one.Queues[:2]
	for _, c := range []struct {
		m             *Manifest
		into          string
		o             RestoreOptions
		want, refusal string
	}{
		{m: old, want: "> orders"},
		{m: old, into: "b", want: ">b orders"},
		{m: one, want: "acme>acme mail orders"},
		{m: one, into: "b", want: "acme>b mail orders"},
		{m: one, o: RestoreOptions{As: "x"}, refusal: "--queue"},
		{m: fleet, want: "acme>acme mail orders default>default logs orders idle>idle"},
		{m: fleet, into: "acme", want: "acme>acme mail orders"},
		{m: fleet, into: "idle", refusal: "--from-tenant"},
		{m: fleet, into: "b", o: RestoreOptions{FromTenant: "acme"}, want: "acme>b mail orders"},
		{m: fleet, into: "b", o: RestoreOptions{Queue: "logs"}, want: "default>b logs"},
		{m: fleet, into: "b", o: RestoreOptions{Queue: "mail"}, refusal: "--from-tenant"},
		{m: fleet, o: RestoreOptions{Queue: "mail"}, want: "acme>acme mail"},
		{m: fleet, o: RestoreOptions{Queue: "orders"}, refusal: "--tenant"},
		{m: fleet, o: RestoreOptions{FromTenant: "typo"}, refusal: "no tenant typo"},
		{m: fleet, o: RestoreOptions{FromTenant: "idle", Replace: 1}, refusal: "no queue"},
	} {
		shares, err := c.m.shares(c.into, c.o)
		if c.refusal != "" {
			require.ErrorContains(t, err, c.refusal, "%+v", c)
			continue
		}
		require.NoError(t, err, "%+v", c)
		var got []string
		for _, s := range shares {
			got = append(got, s.from.Name+">"+s.into)
			for _, q := range s.queues {
				got = append(got, q.Name)
			}
		}
		require.Equal(t, c.want, strings.Join(got, " "))
	}
	_, err := fleet.selected(RestoreOptions{})
	require.ErrorContains(t, err, "2 tenants", "one tenant's client must not take them all")
}

// TestOldBackupAboveADefault: a default quota that is newer than a backup does not keep it out of an empty tenant.
func TestOldBackupAboveADefault(t *testing.T) {
	j := &job{q: &Queue{Replicas: 2}, usage: queue.Usage{Groups: 30}}
	r := &tenantRestore{tenant: "acme", jobs: []*job{j}}
	target := &tierqv1.Tenant{Groups: &tierqv1.QuotaUse{Limit: 20}}
	require.Len(t, r.excess(target, 2), 1)
	require.NoError(t, r.admit(target, 2))
	target.Queues = 1
	require.ErrorContains(t, r.admit(target, 2), "--max-groups", "the tenant has another queue")
	require.NoError(t, r.admit(target, 4), "four hosts share the groups")
}
