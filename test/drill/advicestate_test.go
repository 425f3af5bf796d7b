//go:build linux

package drill

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// observer reads the state of a fleet as an operator.
type observer struct {
	fleet   *rig.Fleet
	token   string
	clients map[string]*client.Client // by tenant
	// bystanders are the full names of the queues that no advice is about, and untouched their state.
	bystanders []string
	untouched  map[string]string
}

func (o *observer) in(tenant string) *client.Client {
	if o.clients[tenant] == nil {
		o.clients[tenant] = o.fleet.Client(client.Options{Tenant: tenant, Token: o.token})
	}
	return o.clients[tenant]
}

// state returns what an advice could change, by keys such as these. The first words of a key name a part of the state.
//
//	host 2
//	token 17
//	tenant shop max_bytes
//	shop/orders max_messages
//	shop/orders group workers config paused
//	shop/orders group workers counts
func (o *observer) state(t *testing.T) (state map[string]string) {
	t.Helper()
	rig.Eventually(t, rig.ReadyWithin, "the fleet tells its state", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), rig.ReadyWithin/4)
		defer cancel()
		state = map[string]string{}
		return o.read(ctx, state)
	})
	return state
}

func (o *observer) read(ctx context.Context, state map[string]string) error {
	c := o.in("default")
	hosts, err := c.ListHosts(ctx)
	if err != nil {
		return err
	}
	for _, h := range hosts.Hosts {
		state[fmt.Sprint("host ", h.Id)] = h.State
	}
	tokens, err := c.ListTokens(ctx)
	if err != nil {
		return err
	}
	for _, token := range tokens {
		state[fmt.Sprint("token ", token.Id)] = fmt.Sprint(token.Tenant, token.Roles)
	}
	tenants, err := c.ListTenants(ctx)
	if err != nil {
		return err
	}
	for _, t := range tenants {
		for quota, limit := range map[string]any{
			"max_queues": t.MaxQueues, "max_bytes": t.MaxBytes, "publish_rate": t.PublishRate,
			"max_partitions": t.GetMaxPartitions(), "max_groups": t.GetMaxGroups(),
			"max_leases": t.GetMaxLeases(), "max_streams": t.GetMaxStreams(),
		} {
			state["tenant "+t.Name+" "+quota] = fmt.Sprint(limit)
		}
		queues, err := o.in(t.Name).ListQueues(ctx, "")
		if err != nil {
			return err
		}
		for _, q := range queues {
			if err := o.readQueue(ctx, state, t.Name, q.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

func (o *observer) readQueue(ctx context.Context, state map[string]string, tenant, name string) error {
	c, full := o.in(tenant), tenant+"/"+name
	q, err := c.DescribeQueue(ctx, name)
	if err != nil {
		return err
	}
	state[full+" id"], state[full+" partitions"] = fmt.Sprint(q.Id), fmt.Sprint(len(q.Partitions), q.GrowingTo)
	state[full+" published"], state[full+" replicas"] = fmt.Sprint(q.LastAddress), fmt.Sprint(q.Replicas)
	addFields(state, full, q.Options)
	for _, g := range q.Groups {
		key := full + " group " + g.Name
		state[key+" partitions"] = fmt.Sprint(len(g.Partitions))
		state[key+" counts"] = fmt.Sprint(g.Unfinished, g.Acked, g.Dead, g.Purged, g.Cancelled)
		addFields(state, key+" config", g.Config)
	}
	if q.Schedules > 0 {
		schedules, err := c.ListSchedules(ctx, name)
		if err != nil {
			return err
		}
		for _, s := range schedules {
			state[full+" schedule "+s.Name] = fmt.Sprint(s.Version)
		}
	}
	if slices.Contains(o.bystanders, full) {
		stored, err := c.Browse(ctx, &tierqv1.BrowseRequest{Queue: name})
		for _, m := range stored.GetMessages() {
			state[fmt.Sprint(full, " message ", m.Address)] = fmt.Sprintf("%s %d", m.Body, m.VisibleUnixMs)
		}
		return err
	}
	return nil
}

func addFields(state map[string]string, key string, m proto.Message) {
	m.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		text := v.String()
		if f.IsList() {
			text = ""
			for i := range v.List().Len() {
				text += v.List().Get(i).String() + " "
			}
		}
		if f.Name() != "version" {
			state[key+" "+string(f.Name())] = text
		}
		return true
	})
}

// differences returns the keys whose values differ.
func differences(before, after map[string]string) (keys []string) {
	all := maps.Clone(before)
	maps.Copy(all, after)
	for key := range all {
		if before[key] != after[key] {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// baseQuotas are quotas that an advice must not drop. The other quotas are the defaults.
const baseQuotas = "--max-queues 100 --max-bytes 10GB --publish-rate 100000 " +
	"--max-partitions 0 --max-groups 0 --max-leases 0 --max-streams 0"

// addBystanders creates a queue in the situation's tenant, and the namesake of orders in the other tenant.
func (a *advising) addBystanders() {
	a.t.Helper()
	other := map[string]string{"default": "shop", "shop": "default"}[a.tenant]
	a.bystanders = []string{a.tenant + "/parcels", other + "/orders"}
	a.do("tierq tenant put default "+baseQuotas, "tierq tenant put shop "+baseQuotas)
	for _, queue := range a.bystanders {
		a.do(strings.ReplaceAll("tierq queue create $B; tierq group create $B workers; tierq group create $B "+
			"'$default'; seq 3 | tierq send $B --lines; tierq send $B later --delay 24h", "$B", queue))
		tenant, name, _ := strings.Cut(queue, "/")
		for _, group := range []string{"workers", ""} {
			a.reject(a.in(tenant), name, group, 1)
		}
	}
	if a.token != "" {
		res, err := a.own().CreateToken(a.ctx(), &tierqv1.Token{Tenant: a.tenant, Roles: []string{"admin"}})
		require.NoError(a.t, err)
		a.set("TENANT_TOKEN", res.Token)
		for _, h := range a.f.Full() {
			a.until(asTenant("tierq status --addr "+h.API), "")
		}
	}
	a.untouched = a.ofBystanders()
}

func (a *advising) ofBystanders() map[string]string {
	state := a.state(a.t)
	maps.DeleteFunc(state, func(key, _ string) bool {
		queue, _, _ := strings.Cut(key, " ")
		return !slices.Contains(a.bystanders, queue) || strings.HasSuffix(key, " replicas")
	})
	return state
}

func (a *advising) requireBystanders() {
	a.t.Helper()
	require.NotEmpty(a.t, a.untouched)
	require.Equal(a.t, a.untouched, a.ofBystanders())
}

// tidy leaves a shared fleet as the next situation expects it.
func (a *advising) tidy() {
	queues, err := a.own().ListQueues(a.ctx(), "")
	require.NoError(a.t, err)
	for _, q := range queues {
		if !slices.Contains(a.bystanders, a.tenant+"/"+q.Name) {
			require.NoError(a.t, a.own().DeleteQueue(a.ctx(), q.Name))
		}
	}
	a.do("tierq tenant put $T " + baseQuotas)
}

// take leases n messages of a group, and returns their receipts.
func (a *advising) take(c *client.Client, queue, group string, n int) (receipts []string) {
	a.t.Helper()
	for ctx := a.ctx(); len(receipts) < n; {
		o := client.ReceiveOptions{Max: min(n-len(receipts), 1000), Lease: 10 * rig.ReadyWithin}
		got, err := c.Receive(ctx, queue, group, o)
		require.NoError(a.t, err)
		for _, d := range got {
			receipts = append(receipts, d.Receipt)
		}
	}
	return receipts
}

func (a *advising) reject(c *client.Client, queue, group string, n int) {
	a.t.Helper()
	settled, err := c.Reject(a.ctx(), queue, group, "bad", a.take(c, queue, group, n)...)
	require.NoError(a.t, err)
	for _, s := range settled {
		require.Nil(a.t, s.Err)
	}
}
