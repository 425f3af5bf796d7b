//go:build linux && integration

package console

import (
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/browser"
)

func (q backstage) hold(key string, scope client.Scope) {
	q.t.Helper()
	q.publish(client.Message{Key: []byte(key), Body: []byte("held")})
	settled, err := q.c.ReleaseWith(q.t.Context(), q.name, "",
		client.ReleaseOptions{Delay: 6 * time.Hour, Hold: scope}, q.takeOne("held", 1, "").Receipt)
	require.NoError(q.t, err)
	require.Nil(q.t, settled[0].Err)
}

func (a actor) liftHolds() {
	a.q.name += "-held"
	a.q.create(2, &tierqv1.QueueOptions{Ordering: tierqv1.Ordering_ORDERING_KEY})
	table, markup := browser.TableNamed("Holds"), "<b>k</b>"+awkwardLine
	a.Visit("queues/" + a.q.name + "?tab=groups")
	for key, shown := range map[string]string{markup: markup, "\xff\x00": "ff 00"} {
		a.q.hold(key, client.ScopeKey)
		a.Click("main", "List the holds")
		a.See(table, shown)
		a.Click(table, "Lift")
		a.finish("Lift the hold")
		a.q.takeOne("held", 1, "")
	}

	a.q.hold("k", client.ScopeKey)
	a.q.hold("g", client.ScopeGroup)
	a.Click("main", "List the holds")
	a.See(table, "the whole group")
	require.Regexp(a.T, "\ngroup .*\nkey +k ", a.paste("section:has("+table+")"))
	a.Click("main", "Lift all")
	a.Fill("dialog", "Retrying messages", "retry them now")
	a.finish("Lift the holds")
	a.q.take(2, "")
	a.Click("main", "List the holds")
	a.See("main", "has no holds")
}
