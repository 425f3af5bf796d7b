package node

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func TestListenAddresses(t *testing.T) {
	told := func(one, two string) string {
		return strings.NewReplacer("127.0.0.1:3", one, "127.0.0.1:6", two).Replace(goodConfig)
	}
	for name, tc := range map[string]struct{ text, refusal, warning string }{
		"told far, bound near": {text: told("queues.example:7188", "b:7188") + "listen: {api: 127.0.0.1:3}"},
		"told near, bound far": {text: goodConfig + "listen: {peer: ':2'}", refusal: `add "peer" to`},
		"bound far, insecure":  {text: goodConfig + "listen: {raft: 0.0.0.0:1}\ninsecure: [raft]"},
		"no port":              {text: goodConfig + "listen: {api: a}", refusal: `listen.api: "a" is not HOST:PORT`},
		"one port twice":       {text: goodConfig + "listen: {api: 127.0.0.1:2}", refusal: "the peer listener binds"},
		"witness": {
			text: "host: 3" + goodConfig[8:] + "listen: {api: 127.0.0.1:3}", refusal: "a witness has no"},
		"none":                {text: told("none", "none") + "listen: {api: 127.0.0.1:3}"},
		"none, nothing bound": {text: told("none", "none"), refusal: "listen.api is missing"},
		"unspecified twice": {
			text:    told("0.0.0.0:7188", "0.0.0.0:7188") + "insecure: [api]",
			warning: "hosts[0].api: 0.0.0.0:7188 is an"},
		"unspecified peer": {
			text: strings.Replace(goodConfig, "127.0.0.1:8", "'[::]:8'", 1), warning: "move [::]:8 to listen.peer"},
	} {
		t.Run(name, func(t *testing.T) {
			c, err := ParseConfig([]byte(tc.text))
			if tc.refusal != "" {
				require.ErrorContains(t, err, tc.refusal)
				return
			}
			require.NoError(t, err)
			require.Equal(t, tc.warning != "", len(c.Warnings()) > 0, c.Warnings())
			require.Contains(t, strings.Join(c.Warnings(), "\n"), tc.warning)
		})
	}
}

func TestHostsBindTheirListenAddresses(t *testing.T) {
	fleettest.Run(t, testHostsBindTheirListenAddresses)
}

func testHostsBindTheirListenAddresses(t *testing.T) {
	d, ctx := devFleet(t, func(c *Config) {
		self := c.Self()
		c.Listen = Listen{API: self.API, Raft: self.Raft, Peer: self.Peer}
		c.Hosts = append([]HostConfig(nil), c.Hosts...)
		c.Hosts[0].API = "one.example:17188"
	})
	f := &partitionFleet{T: t, d: d, ctx: ctx}
	status, err := f.onlyHostOne(true).FleetStatus(ctx)
	require.NoError(t, err)
	require.Equal(t, "one.example:17188", status.Hosts[0].Api)

	c := d.Nodes[0].cfg
	c.Listen.Raft, c.Listen.Peer = freeport.For(t), freeport.For(t)
	raft := (&Node{cfg: c}).hostConfig(Listeners{})
	require.Equal(t, []string{c.Listen.Raft, c.Listen.Peer}, []string{raft.RaftListen, raft.PeerListen})
	require.Equal(t, c.Hosts[0].Raft, raft.Hosts[0].RaftAddr)
	c.Listen.Raft = ":7189"
	require.Equal(t, "0.0.0.0:7189", (&Node{cfg: c}).hostConfig(Listeners{}).RaftListen)
}

// A client that reaches only host 1 does everything there, and hears of no other address.
func TestHostsWithoutAnAddressForClients(t *testing.T) {
	for name, adjust := range map[string]func(*Config){
		"unspecified": func(c *Config) {
			c.Listen.API, c.Hosts = c.Self().API, append([]HostConfig(nil), c.Hosts...)
			c.Hosts[0].API, c.Hosts[1].API = "0.0.0.0:7188", "[::]:7188"
		},
		"dev with one port": func(c *Config) {
			dev := DevConfig{API: "0.0.0.0:7188", Insecure: true}
			c.Listen.API, c.Hosts = c.Self().API, dev.hostConfig(c.Self(), c.Hosts).Hosts
		},
	} {
		fleettest.Case(t, name, func(t *testing.T) {
			d, ctx := devFleet(t, adjust)
			f := &partitionFleet{T: t, d: d, ctx: inTenant(t, ctx, d.Nodes)}
			f.c = f.onlyHostOne(false)
			for _, partitions := range []uint32{1, 3} {
				queue := fmt.Sprint("q", partitions)
				f.queue(queue, partitions, nil)
				f.groupAt(queue, 2)
				f.consumesAtHostOne(queue, partitions)
				f.readsEveryReplicaAtHostOne(queue, partitions)
				f.hearsOfNoAddress(queue)
			}
		})
	}
}

func (f *partitionFleet) consumesAtHostOne(queue string, partitions uint32) {
	for i := range 6 {
		_, err := f.c.Publish(f.ctx, queue, client.Message{Key: fmt.Append(nil, i)})
		require.NoError(f, err)
	}
	for left := 6; left > 0; {
		got, err := f.c.Receive(f.ctx, queue, "g", client.ReceiveOptions{Max: 2})
		require.NoError(f, err)
		for _, m := range got {
			_, err = f.c.Ack(f.ctx, queue, "g", m.Receipt)
			require.NoError(f, err)
			left--
		}
	}
	q, err := f.c.LocateQueue(f.ctx, queue)
	require.NoError(f, err)
	require.EventuallyWithT(f, func(t *assert.CollectT) { // Only a leader knows the copies.
		_ = f.d.Nodes[0].MoveLeader(f.ctx, q.Partitions[0].Shard, 2)
		q, err := f.c.DescribeQueue(f.ctx, queue)
		require.NoError(t, err)
		require.Len(t, q.Partitions, int(partitions))
		require.EqualValues(t, 2, q.Partitions[0].LeaderHost)
		require.EqualValues(t, 2, q.Partitions[0].DataCopies)
	}, time.Minute, 10*time.Millisecond)
}

func (f *partitionFleet) readsEveryReplicaAtHostOne(queue string, partitions uint32) {
	one := f.d.Nodes[0].APIAddr().String()
	read := map[string]uint32{}
	for _, e := range examineWhenHeard(f.ctx, f, f.c, queue, 2*int(partitions)) {
		require.NoError(f, e.Err)
		read[e.API]++
	}
	require.Equal(f, map[string]uint32{one + "/hosts/1": partitions, one + "/hosts/2": partitions}, read)
	f.refused(f.c.SaveShard(f.ctx, one+"/hosts/3", queue, 0, io.Discard), code.UnknownHost)
	f.refused(f.c.SaveShard(f.ctx, one+"/hosts/2", "none", 0, io.Discard), code.UnknownQueue)
}

func (f *partitionFleet) hearsOfNoAddress(queue string) {
	for call, request := range map[string]string{
		"StatusService/FleetStatus":  `{}`,
		"FleetService/ListHosts":     `{}`,
		"QueueService/ListQueues":    `{}`,
		"QueueService/DescribeQueue": `{"name":"Q"}`,
		"QueueService/Publish":       `{"queue":"Q","messages":[{}]}`,
		"GroupService/ListGroups":    `{"queue":"Q"}`,
		"GroupService/Receive":       `{"queue":"Q","group":"g"}`,
	} {
		r, err := http.NewRequestWithContext(f.ctx, http.MethodPost,
			"http://"+f.d.Nodes[0].APIAddr().String()+"/tierq.v1."+call,
			bytes.NewBufferString(strings.ReplaceAll(request, "Q", queue)))
		require.NoError(f, err)
		r.Host = "tierq:17188" // a container's name, and a mapped port
		r.Header.Set("Content-Type", "application/json")
		resp, err := tenantHTTP(http.DefaultTransport).Do(r)
		require.NoError(f, err)
		answer, err := io.ReadAll(resp.Body)
		require.NoError(f, errors.Join(err, resp.Body.Close()))
		require.Equal(f, http.StatusOK, resp.StatusCode, "%s: %s", call, answer)
		require.NotRegexp(f, `[aA]pi"|:7188`, string(answer), call)
	}
}
