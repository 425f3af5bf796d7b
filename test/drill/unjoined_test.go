//go:build linux

package drill

import (
	"errors"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/test/internal/rig"
)

// TestFaultWitnessNeverStarted: refusals and the doctor name the host that a new fleet still lacks.
func TestFaultWitnessNeverStarted(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	f := rig.LayFleet(t, 2, 1)
	for _, h := range f.Full() {
		h.Start()
	}
	says := func(pattern string, args ...string) (output string) {
		t.Helper()
		rig.Eventually(t, rig.ReadyWithin, pattern, rig.Sparingly(func() error {
			r := rig.CLI(t, rig.ReadyWithin, nil, append(args, "--addr", f.Host(1).API, "--timeout", "2s")...)
			if output = r.Stdout + r.Stderr; !regexp.MustCompile(pattern).MatchString(output) {
				return errors.New(output)
			}
			return nil
		}))
		return output
	}
	says(`NO_PLACEMENT: witness host 3 has not joined the fleet yet`, "queue", "create", "q")
	says(`hosts +warn +host 3 +it has not joined`, "doctor")

	f.Host(2).Kill()
	f.Witness().Start()
	told := says(`no leader: bring back host 2. A host that has not joined yet \(host 3\) has no vote`, "doctor")
	require.NotContains(t, told, "majority")
	told = says(`the catalog has no leader.*silent: host 2; not joined yet: host 3`, "queue", "create", "q")
	require.NotContains(t, told, "too short")

	f.Host(2).Start()
	f.AwaitReady()
	require.NotContains(t, f.Command(f.Host(1), "doctor"), "has not joined")
}
