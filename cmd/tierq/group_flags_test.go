package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/cmd/tierq/internal/option"
	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func TestPolicyFlagsSetOnlyWhatIsTyped(t *testing.T) {
	type config = tierqv1.GroupConfig
	for _, c := range []struct {
		flags      string
		have, want *config
	}{
		{"", &config{}, &config{}},
		{"--backoff 2s", &config{}, &config{BackoffBaseMs: 2000}},
		{"--backoff 2s", &config{BackoffCapMs: 1000}, &config{BackoffBaseMs: 2000, BackoffCapMs: 2000}},
		{"--delays=", &config{DelaysMs: []uint64{5}, LeaseMs: 7}, &config{LeaseMs: 7}},
		{"--backoff-cap 0", &config{DelaysMs: []uint64{5}, BackoffCapMs: 7}, &config{}},
		{"--backoff-factor 3", &config{DelaysMs: []uint64{5}}, &config{BackoffFactorPermille: 3000}},
		{"--dead-at-receive", &config{UnlimitedAttempts: true}, &config{DeadAtReceive: true}},
		{"--dead-at-receive=false", &config{UnlimitedAttempts: true}, &config{UnlimitedAttempts: true}},
		{"--max-attempts 2 --unlimited-attempts", &config{}, &config{MaxAttempts: 2, UnlimitedAttempts: true}},
		{"--delays 1s,2s --delays 3s --jitter 20 --backoff-factor 1.001 --backoff-cap 1m", &config{}, &config{
			DelaysMs: []uint64{1000, 2000, 3000}, JitterPermille: 200, BackoffFactorPermille: 1001, BackoffCapMs: 60_000,
		}},
	} {
		var policy option.GroupFlags
		cmd := &cobra.Command{}
		policy.Register(cmd)
		require.NoError(t, cmd.ParseFlags(strings.Fields(c.flags)))
		require.NoError(t, policy.Check())
		policy.Apply(c.have)
		require.True(t, proto.Equal(c.want, c.have), "%s: %v", c.flags, c.have)
	}
}

func TestGroupCreateHasTheFlagsOfConfigure(t *testing.T) {
	fleettest.Run(t, testGroupCreateHasTheFlagsOfConfigure)
}

func testGroupCreateHasTheFlagsOfConfigure(t *testing.T) {
	s := newShell(t, 1)
	s.ok("queue", "create", "q")
	s.ok("group", "create", "q", "g", "--delays", "1s,3s", "--jitter", "20", "--backoff-factor", "3", "--backoff-cap", "1m")
	require.Contains(t, s.ok("--json", "group", "configure", "q", "g"),
		`"backoff_factor":3,"backoff_cap_ms":60000,"jitter_permille":200,"delays_ms":"1000,3000"`)
}
