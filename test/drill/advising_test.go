//go:build linux

package drill

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/runbook"
)

// advising is one situation under way. Its lines have $T, the tenant, and $Q, the full name of its queue orders.
type advising struct {
	*drilling
	book     *adviceBook
	tenant   string
	followed map[string]bool
	*observer
	// blind is set while the fleet cannot tell its state. Only the end of the situation is compared then.
	blind bool
}

func (b *adviceBook) begin(t *testing.T, tenant string) *advising {
	d := &drilling{t: t, section: &runbook.Section{}, vars: map[string]string{}, bin: t.TempDir(), began: time.Now()}
	require.NoError(t, os.Symlink(rig.Program(t), filepath.Join(d.bin, "tierq")))
	d.set("T", tenant)
	d.set("Q", tenant+"/orders")
	return &advising{drilling: d, book: b, tenant: tenant, followed: map[string]bool{}}
}

// newTokenFleet starts a fleet that wants tokens. The operator's token is in the file operator.
func newTokenFleet(t *testing.T) *rig.Fleet {
	f := rig.LayFleet(t, 2, 1)
	file := filepath.Join(f.Dir, "operator")
	require.NoError(t, os.WriteFile(file, []byte(node.NewOperatorToken()), 0o600))
	for _, h := range f.Hosts {
		h.Configure(fmt.Sprintf("auth: {required: true, operator_token_file: %s}\n", file))
	}
	f.StartAll()
	return f
}

// enter makes the situation's user the operator of a fleet.
func (a *advising) enter(f *rig.Fleet) {
	token, _ := os.ReadFile(filepath.Join(f.Dir, "operator")) // Without the file the fleet wants no token.
	a.use(f)
	a.set("TIERQ_TOKEN", string(token))
	a.observer = &observer{fleet: f, token: string(token), clients: map[string]*client.Client{}}
}

// share enters the fleet of another advising.
func (a *advising) share(other *advising) {
	a.f, a.observer = other.f, other.observer
	maps.Copy(a.vars, other.vars)
}

// own returns an operator's client for the situation's tenant.
func (a *advising) own() *client.Client { return a.in(a.tenant) }

func (a *advising) ctx() context.Context {
	ctx, cancel := context.WithTimeout(a.t.Context(), rig.ReadyWithin)
	a.t.Cleanup(cancel)
	return ctx
}

// try types a line, and returns all that it printed.
func (a *advising) try(line string) (output string, exit int) {
	a.t.Helper()
	r := a.shell(line)
	fmt.Fprintf(&a.text, "[%.1f s] $ %s\n%.1500s%s", time.Since(a.began).Seconds(), line, r.Stdout, r.Stderr)
	return r.Stdout + r.Stderr, r.Exit
}

// do types lines that must succeed, and returns what the last one printed.
func (a *advising) do(lines ...string) (output string) {
	a.t.Helper()
	for _, line := range lines {
		var exit int
		output, exit = a.try(line)
		require.Zero(a.t, exit, "%s: %s", line, output)
	}
	return output
}

func (a *advising) fails(line string) string {
	a.t.Helper()
	output, exit := a.try(line)
	require.NotZero(a.t, exit, "%s: %s", line, output)
	return output
}

// until repeats a line until its output matches. The pattern "" waits for exit status 0.
func (a *advising) until(line, pattern string) (output string) {
	a.t.Helper()
	rig.Eventually(a.t, rig.ReadyWithin, line+" prints "+pattern, rig.Sparingly(func() error {
		r := a.shell(line)
		if output = r.Stdout + r.Stderr; !regexp.MustCompile(pattern).MatchString(output) || pattern == "" &&
			r.Exit != 0 {
			return fmt.Errorf("exit %d: %s", r.Exit, output)
		}
		return nil
	}))
	fmt.Fprintf(&a.text, "[%.1f s] $ %s\n%.3000s", time.Since(a.began).Seconds(), line, output)
	return output
}

// asTenant turns a line into one of the tenant's own user, who names no tenant. Only the host can then put the tenant
// into its advice, for the operator who gets the refusal.
func asTenant(line string) string {
	return "export TIERQ_TOKEN=$TENANT_TOKEN; " + strings.NewReplacer("$Q", "orders", "$T/", "").Replace(line)
}

// advice returns the command that a site has put into an output. The key is the end of the site's file and name, a
// colon, and the beginning of the command: "quota.go refusal: tenant configure".
func (a *advising) advice(output, key string) string {
	a.t.Helper()
	place, verb, _ := strings.Cut(key, ": ")
	lines := map[string]string{}
	for _, s := range a.book.sites {
		at := "/" + s.File + " " + s.Name
		isPlace := strings.HasSuffix(at, " "+place) || strings.HasSuffix(at, "/"+place)
		if line, ok := s.Find(output); ok && isPlace && strings.HasPrefix(s.Command, "tierq "+verb) {
			lines[s.String()] = line
		}
	}
	require.Len(a.t, lines, 1, "the sites of %q in:\n%s", key, output)
	row := slices.Collect(maps.Keys(lines))[0]
	a.followed[row] = true
	return lines[row]
}

// judges are the commands that only look, and exit with 4 if they see trouble.
var judges = regexp.MustCompile(`^tierq (doctor|leader get|shard (check|diff|digest|verify))`)

// looks follows advice that only looks: each must succeed, and change nothing. It returns the last output.
func (a *advising) looks(output string, keys ...string) (seen string) {
	a.t.Helper()
	a.changes(func() {
		for _, key := range keys {
			line := a.advice(output, key)
			var exit int
			if seen, exit = a.try(line); exit == rig.ExitRefused && judges.MatchString(line) {
				require.NotRegexp(a.t, `(?m)^tierq: [A-Z_]+:`, seen, line)
			} else {
				require.Zero(a.t, exit, "%s: %s", line, seen)
			}
		}
	})
	return seen
}

// mends follows advice that must change something, and nothing but the given parts of the fleet's state.
func (a *advising) mends(output, key string, parts ...string) {
	a.t.Helper()
	a.changes(func() { a.do(a.advice(output, key)) }, parts...)
}

// refusal types a line that is refused, follows the advice, and types the line again.
func (a *advising) refusal(line, key string, parts ...string) {
	a.t.Helper()
	a.mends(a.fails(line), key, parts...)
	a.until(line, "")
}

// changes checks that do changes each of the given parts of the state, and no other. See state for the parts.
func (a *advising) changes(do func(), parts ...string) {
	a.t.Helper()
	if a.blind {
		do()
		return
	}
	before := a.state(a.t)
	do()
	within := func(key, part string) bool { return strings.HasPrefix(key+" ", runbook.Expand(part, a.vars)+" ") }
	var changed []string
	rig.Eventually(a.t, rig.ReadyWithin, "the advice has its effect", func() error {
		changed = differences(before, a.state(a.t))
		for _, part := range parts {
			if !slices.ContainsFunc(changed, func(key string) bool { return within(key, part) }) {
				return fmt.Errorf("%s is as before; %q have changed", part, changed)
			}
		}
		return nil
	})
	for _, key := range changed {
		require.True(a.t, slices.ContainsFunc(parts, func(part string) bool { return within(key, part) }),
			"the advice has changed %q", key)
	}
}

// console waits until the console shows a finding whose title matches, and returns its remedy. A title may name several
// problems, as during an election. The remedy belongs to the first of them, so that one must match.
func (a *advising) console(title string) (remedy string) {
	a.t.Helper()
	rig.Eventually(a.t, rig.ReadyWithin, "the console says "+title, func() error {
		findings, err := a.findings()
		for _, g := range findings {
			if first, _, _ := strings.Cut(g.Title, "; "); regexp.MustCompile(title).MatchString(first) {
				remedy = g.Remedy
				return nil
			}
		}
		return fmt.Errorf("%v: %v", err, findings)
	})
	a.text.WriteString("console: " + remedy + "\n")
	return remedy
}

// findings asks a running host what the console asks.
func (a *advising) findings() ([]*tierqv1.FindingGroup, error) {
	i := slices.IndexFunc(a.f.Full(), (*rig.Host).Running)
	request := connect.NewRequest(&tierqv1.OverviewRequest{AllTenants: true})
	if a.token != "" {
		request.Header().Set("Authorization", "Bearer "+a.token)
	}
	monitor := tierqv1connect.NewMonitorServiceClient(a.f.PlainHTTP(), "http://"+a.f.Full()[i].API)
	res, err := monitor.Overview(a.ctx(), request)
	if err != nil {
		return nil, err
	}
	return res.Msg.Findings, nil
}

// cured waits until the doctor has no row of a check that is not ok.
func (a *advising) cured(check string) {
	a.t.Helper()
	rig.Eventually(a.t, rig.ReadyWithin, "the check "+check+" passes", rig.Sparingly(func() error {
		r := a.shell("TIERQ_ADMIN= tierq doctor")
		if !strings.Contains(r.Stdout, "CHECK") ||
			regexp.MustCompile(`(?m)^`+check+` +(warn|fail)`).MatchString(r.Stdout) {
			return fmt.Errorf("%s%s", r.Stdout, r.Stderr)
		}
		return nil
	}))
}
