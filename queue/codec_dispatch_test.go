package queue

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// dispatchConfigs has a configuration for each option of dispatch, by the name of its golden file.
func dispatchConfigs() map[string]GroupConfig {
	return map[string]GroupConfig{
		"key_batches": {KeyBatches: true}, "unlimited_attempts": {UnlimitedAttempts: true},
		"dead_at_receive": {DeadAtReceive: true}, "fair": {Fair: true},
	}
}

func TestDispatchConfigGolden(t *testing.T) {
	for name, c := range dispatchConfigs() {
		b := AppendGroupConfig(nil, c)
		golden(t, "groupconfig_"+name, "GroupConfig", b)
		got, err := DecodeGroupConfig(b)
		require.NoError(t, err)
		require.Equal(t, c, got)
		refusesEveryCut(t, b, func(b []byte) error { _, err := DecodeGroupConfig(b); return err })
		for _, flags := range []byte{0, dispatchFlags + 1} {
			b[len(b)-1] = flags
			_, err = DecodeGroupConfig(b)
			require.ErrorIs(t, err, ErrFormat, "flags %d", flags)
		}
	}
}

func limitedConfig() GroupConfig {
	return GroupConfig{Limits: Limits{Rate{100, 1000, 0}, Rate{10, 60_000, 5}, 3}}
}

func TestLimitedConfigGolden(t *testing.T) {
	b := AppendGroupConfig(nil, limitedConfig())
	golden(t, "groupconfig_limits", "GroupConfig", b)
	got, err := DecodeGroupConfig(b)
	require.NoError(t, err)
	require.Equal(t, limitedConfig(), got)
	refusesEveryCut(t, b, func(b []byte) error { _, err := DecodeGroupConfig(b); return err })

	b = AppendGroupConfig(nil, GroupConfig{Limits: Limits{MaxInFlightPerKey: 1}})
	b[len(b)-1] = 0
	_, err = DecodeGroupConfig(b)
	require.ErrorIs(t, err, ErrFormat, "a configuration has one encoding")
}

func filteredConfig() GroupConfig {
	return GroupConfig{Filter: FilterClauses{
		{{Header: "type", Prefixes: []string{"order."}}, {Header: "region", Not: true, Values: []string{"eu", ""}}},
		{{Values: []string{"key"}}},
	}.Encode()}
}

func fullSpec() ScheduleSpec {
	return ScheduleSpec{Timing: Timing{Cron: "30 2 * * *", Zone: "Europe/Berlin"}, Missed: MissedAll,
		SkipIfPending: true, Paused: true, Priority: 7, TTLMs: 60_000,
		Headers: []Header{{Name: "type", Value: []byte("report")}}, Body: []byte("{}")}
}

func TestFilteredConfigGolden(t *testing.T) {
	b := AppendGroupConfig(nil, filteredConfig())
	golden(t, "groupconfig_filter", "GroupConfig", b)
	got, err := DecodeGroupConfig(b)
	require.NoError(t, err)
	require.Equal(t, filteredConfig(), got)
	refusesEveryCut(t, b, func(b []byte) error { _, err := DecodeGroupConfig(b); return err })

	_, err = DecodeGroupConfig(append(b[:len(b)-len(got.Filter)-1], 0))
	require.ErrorIs(t, err, ErrFormat, "a configuration has one encoding")
}

// FuzzFilterClauses: bytes that decode are the only encoding of their clauses.
func FuzzFilterClauses(f *testing.F) {
	for _, seed := range []Filter{filteredConfig().Filter, "\x00", "\x01\x00", "\x01\x01\x00\x00\x00\x00"} {
		f.Add(string(seed))
	}
	f.Fuzz(func(t *testing.T, b string) {
		clauses, err := Filter(b).Clauses()
		if err != nil {
			require.ErrorIs(t, err, ErrFormat)
			return
		}
		require.Equal(t, Filter(b), clauses.Encode())
	})
}

func fairConfig() GroupConfig {
	c := fullConfig()
	c.Fair, c.DeadAtReceive = true, true
	return c
}
