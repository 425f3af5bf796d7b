//go:build linux && integration

package fault

import (
	"encoding/json"
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

var acts = flag.Int("acts", 200, "admin calls of TestFaultTrail, with a kill after every 80")

// TestFaultTrail: hosts are killed in turn amid admin calls that change the catalog or a shard. Each change has its
// intent in the trail, and no record is there twice.
func TestFaultTrail(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	f, operator := rig.StartWithTokens(t, 3, "trail: {tenant: default, queue: trail, required: true}\n")
	for _, name := range []string{"trail", "q"} {
		_, err := operator.CreateQueue(t.Context(), &tierqv1.CreateQueueRequest{Name: name})
		require.NoError(t, err)
	}
	actOverKills(f, f.NewToken(operator, &tierqv1.Token{Roles: []string{"operator"}, Name: "admin"}))

	tokens, err := operator.ListTokens(t.Context())
	require.NoError(t, err)
	groups, err := operator.ListGroups(t.Context(), "q")
	require.NoError(t, err)
	changes := map[string]int{}
	for _, token := range tokens {
		changes[token.Name]++
	}
	for _, g := range groups {
		changes[g.Name]++
	}
	delete(changes, "admin")
	require.Greater(t, len(changes), *acts/2)
	intents, kinds := readIntents(t, operator)
	for name, times := range changes {
		require.GreaterOrEqual(t, intents[name], times, "%s was made without an intent", name)
	}
	t.Logf("%d calls made %d changes, each with its intent; records: %v", *acts, len(changes), kinds)
}

func actOverKills(f *rig.Fleet, token string) {
	const between = 80
	next := make(chan int)
	var admins sync.WaitGroup
	defer admins.Wait()
	defer close(next)
	for i := range 9 {
		addrs := append(f.Addrs()[i%3:], f.Addrs()[:i%3]...)
		admins.Go(func() {
			for n := range next { // A new client begins at its first host again. A call may fail.
				c, _ := client.New(client.Options{Addrs: addrs, Token: token, CallTimeout: 10 * time.Second})
				if name := fmt.Sprint("n", n); n%2 == 0 {
					_, _ = c.CreateToken(f.T.Context(), &tierqv1.Token{Roles: []string{"produce"}, Name: name})
				} else {
					_, _ = c.CreateGroup(f.T.Context(), &tierqv1.CreateGroupRequest{Queue: "q", Name: name})
				}
				_ = c.Close(f.T.Context())
			}
		})
	}
	for n := 1; n <= *acts; n++ {
		next <- n
		if victim := f.Hosts[n/between%3]; n%between == 0 {
			victim.Kill()
		} else if n > between && n%between == between/2 {
			victim.Restart()
		}
	}
}

// readIntents counts the intents by the name in their request, and all records by kind.
func readIntents(t *testing.T, c *client.Client) (intents, kinds map[string]int) {
	intents, kinds, seen := map[string]int{}, map[string]int{}, map[string]bool{}
	for from := uint64(1); from != 0; {
		page, err := c.Browse(t.Context(), &tierqv1.BrowseRequest{Queue: "trail", FromAddress: from, Limit: 1000})
		require.NoError(t, err)
		for _, m := range page.GetMessages() {
			var r struct {
				ID, Kind string
				Request  struct {
					Name  string
					Token struct{ Name string }
				}
			}
			require.NoError(t, json.Unmarshal(m.GetBody(), &r))
			require.False(t, seen[r.ID+r.Kind], "stored twice: %s", m.GetBody())
			seen[r.ID+r.Kind] = true
			if kinds[r.Kind]++; r.Kind == "intent" {
				intents[r.Request.Name+r.Request.Token.Name]++
			}
		}
		from = page.GetNextAddress()
	}
	return intents, kinds
}
