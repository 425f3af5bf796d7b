package declare

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

func TestANamedOptionTakesEffect(t *testing.T) {
	type config = pb.GroupConfig
	delays := []uint64{7}
	for _, c := range []struct {
		have, want, merged *config
		text               string
	}{
		{&config{UnlimitedAttempts: true, MaxAttempts: 5}, &config{MaxAttempts: 5}, &config{MaxAttempts: 5},
			"unlimited_attempts is set and overrides max_attempts"},
		{&config{UnlimitedAttempts: true}, &config{DeadAtReceive: true}, &config{DeadAtReceive: true},
			"dead_at_receive is false, not true; unlimited_attempts is set and overrides dead_at_receive"},
		{&config{DelaysMs: delays, BackoffBaseMs: 1}, &config{BackoffBaseMs: 1}, &config{BackoffBaseMs: 1},
			"delays_ms is set and overrides backoff_base_ms"},
		{&config{DelaysMs: delays, BackoffCapMs: 1}, &config{BackoffCapMs: 1}, &config{BackoffCapMs: 1},
			"delays_ms is set and overrides backoff_cap_ms"},
		{&config{DelaysMs: delays}, &config{BackoffFactorPermille: 1}, &config{BackoffFactorPermille: 1},
			"backoff_factor_permille is 0, not 1; delays_ms is set and overrides backoff_factor_permille"},
		// The overridden options keep their values for later.
		{&config{MaxAttempts: 2, BackoffBaseMs: 1}, &config{UnlimitedAttempts: true, DelaysMs: delays},
			&config{MaxAttempts: 2, BackoffBaseMs: 1, UnlimitedAttempts: true, DelaysMs: delays},
			"delays_ms is [], not [7]; unlimited_attempts is false, not true"},
		// Both are named, as in a copy of a whole policy.
		{&config{UnlimitedAttempts: true, MaxAttempts: 2}, &config{UnlimitedAttempts: true, MaxAttempts: 2},
			&config{UnlimitedAttempts: true, MaxAttempts: 2}, ""},
		// Jitter is added to delays too, and a reject makes a dead letter whatever the attempts.
		{&config{UnlimitedAttempts: true, DelaysMs: delays}, &config{JitterPermille: 1, DeadLetterQueue: "d"},
			&config{UnlimitedAttempts: true, DelaysMs: delays, JitterPermille: 1, DeadLetterQueue: "d"},
			`jitter_permille is 0, not 1; dead_letter_queue is "", not "d"`},
	} {
		before := proto.CloneOf(c.have)
		require.Equal(t, c.text, Group(c.have, c.want).String())
		require.True(t, proto.Equal(before, c.have), "a comparison changes nothing")
		Merge(c.have, c.want)
		require.True(t, proto.Equal(c.merged, c.have), "%v: %v", c.want, c.have)
		require.Empty(t, Group(c.have, c.want))
	}
}
