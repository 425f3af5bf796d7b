//go:build linux && examples

package examples

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

const (
	// invoices names the group and the table of each application.
	invoices = "invoices"
	// appConcurrency is that of each application's worker.
	appConcurrency = 8
	// An application gets these orders before each fault, and from the fault on.
	ordersBefore, ordersAfter = 100, 425
)

// appDrill is one fleet and one Postgres, on which each application has a queue and a database.
type appDrill struct {
	*rig.Fleet
	admin *client.Client
	apps  []*webApp
	// failures has the failed attempts of each application in each step, without the rejects.
	failures map[*webApp][]uint64
}

// TestAppsThroughFaults takes the applications of docs/examples/apps through the same faults, side by side.
func TestAppsThroughFaults(t *testing.T) {
	d := newAppDrill(t)

	d.step("a cut of busy database connections", func(unlock func()) {
		for _, a := range d.apps {
			a.db.cutConnections()
		}
		unlock()
	})
	d.step("a deploy", func(unlock func()) {
		d.each((*webApp).signalStop)
		unlock()
		d.each((*webApp).awaitStop)
		d.each((*webApp).start)
	})
	// A failed rollback closes a busy connection. An idle one stays in its pool or its thread, and meets the next job.
	d.each(func(a *webApp) { a.db.cutConnections() })
	d.step("a cut of idle database connections", func(unlock func()) { unlock() })
	doomed := d.gatherHomes()
	d.step("kill -9 of the home", func(unlock func()) {
		doomed.Kill()
		unlock()
	})
	d.checkAccounts()

	for _, a := range d.apps {
		if a.awaitHealth(http.StatusOK); a.embedsWorker() {
			require.NoError(t, d.admin.DeleteGroup(t.Context(), a.name, invoices))
			a.awaitHealth(http.StatusServiceUnavailable)
			rig.Eventually(t, exampleWithin, a.name+" logs why its worker has ended", func() error {
				if !strings.Contains(a.running[0].log(), "UNKNOWN_GROUP") {
					return rig.ErrNotYet
				}
				return nil
			})
		}
	}
	d.each((*webApp).signalStop)
	d.each((*webApp).awaitStop)
}

// newAppDrill starts the applications, which declare their own queues and groups.
func newAppDrill(t *testing.T) *appDrill {
	pythonPath, server := installPython(t), startPostgres(t)
	d := &appDrill{Fleet: rig.NewFleet(t, 2, 1), failures: map[*webApp][]uint64{}}
	d.admin = d.Client(client.Options{})
	var releases []program
	for _, name := range []string{"django", "flask", "fastapi", "fastify"} {
		a := newWebApp(t, d.Fleet, server, name, pythonPath)
		d.apps, releases = append(d.apps, a), append(releases, a.run("release"))
	}
	for i, a := range d.apps {
		releases[i].awaitSuccess()
		a.start()
	}
	d.each(func(a *webApp) { a.awaitHealth(http.StatusOK) })
	return d
}

func (d *appDrill) each(do func(*webApp)) {
	for _, a := range d.apps {
		do(a)
	}
}

// step makes a fault while orders arrive, and while each worker has all its jobs inside their transactions. They wait
// there for a lock on the table, until fault calls unlock. The step ends when all jobs have ended.
func (d *appDrill) step(name string, fault func(unlock func())) {
	began := time.Now()
	var unlocks []func()
	d.each(func(a *webApp) {
		unlocks = append(unlocks, a.db.lock(invoices))
		a.order(ordersBefore)
	})
	d.each(func(a *webApp) {
		a.ordering.Wait()
		a.db.awaitBlocked(appConcurrency)
	})
	d.each(func(a *webApp) { a.order(ordersAfter) })
	fault(func() {
		for _, unlock := range unlocks {
			unlock()
		}
	})
	d.each(func(a *webApp) {
		a.ordering.Wait()
		failures := d.awaitIdle(a).RetriesTotal
		for _, earlier := range d.failures[a] {
			failures -= earlier
		}
		d.failures[a] = append(d.failures[a], failures)
	})
	d.T.Logf("%s: %.1f s", name, time.Since(began).Seconds())
}

func (d *appDrill) awaitIdle(a *webApp) (g *tierqv1.Group) {
	rig.Eventually(d.T, exampleWithin, "the jobs of "+a.name+" have ended", func() (err error) {
		if g, err = d.Group(a.name, invoices); err == nil && g.Unfinished > 0 {
			err = fmt.Errorf("%d are unfinished", g.Unfinished)
		}
		return err
	})
	return g
}

// gatherHomes makes one host the home of all groups. That host is also the first address of the applications.
func (d *appDrill) gatherHomes() *rig.Host {
	d.each(func(a *webApp) {
		d.AwaitTwoCopies(a.name)
		_, err := d.admin.MoveGroup(d.T.Context(), a.name, invoices, 1)
		require.NoError(d.T, err)
	})
	return d.Host(1)
}

// deadOrders returns the reason of each order's dead letter.
func (d *appDrill) deadOrders(a *webApp) map[int]string {
	reasons := map[int]string{}
	for from, more := uint64(0), true; more; more = from != 0 {
		letters, next, err := d.admin.ListDeadLetters(d.T.Context(), a.name, invoices, from, 0)
		require.NoError(d.T, err)
		for _, letter := range letters {
			var order struct{ ID int }
			require.NoError(d.T, json.Unmarshal(letter.Body, &order))
			reasons[order.ID] = letter.Reason
		}
		from = next
	}
	return reasons
}

// checkAccounts compares each application's orders with its rows and its jobs. An order can have two jobs, if its
// request was repeated and the application sets no dedup id.
func (d *appDrill) checkAccounts() {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\napplication\torders\trepeated\tjobs\tacked\trows\tnegative\tdead\tretries in each step")
	for _, a := range d.apps {
		var wantRows []string
		wantDead := map[int]string{}
		for id := 1; id <= a.orders; id++ {
			if amountOf(id) < 0 {
				wantDead[id] = "the amount is negative"
			} else {
				wantRows = append(wantRows, fmt.Sprint(id, "|", amountOf(id)))
			}
		}
		rows, dead := a.db.query("SELECT order_id, amount FROM invoices ORDER BY order_id"), d.deadOrders(a)
		g := d.awaitIdle(a)
		q, err := d.Describe(a.name)
		require.NoError(d.T, err)
		fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%v\n", a.name, a.orders, a.repeated.Load(), q.LastAddress,
			g.Acked, len(rows), len(wantDead), g.Dead, d.failures[a])

		assert.Empty(d.T, without(wantRows, rows), "%s: these rows are missing", a.name)
		assert.Empty(d.T, without(rows, wantRows), "%s: these rows are wrong", a.name)
		assert.True(d.T, maps.Equal(wantDead, dead), "%s: these orders are dead: %v", a.name, dead)
		assert.Equal(d.T, q.LastAddress, g.Acked+g.Dead, "%s: each job is acked or dead", a.name)
		assert.GreaterOrEqual(d.T, int(d.failures[a][0]), appConcurrency, "%s: the cut fails the running jobs", a.name)
		assert.Zero(d.T, d.failures[a][1], "%s: a deploy uses no attempt", a.name)
	}
	require.NoError(d.T, table.Flush())
	d.T.Log(text.String())
}

// without returns the elements of a list that another list lacks.
func without(list, other []string) []string {
	other = slices.Sorted(slices.Values(other))
	return slices.DeleteFunc(slices.Clone(list), func(element string) bool {
		_, found := slices.BinarySearch(other, element)
		return found
	})
}
