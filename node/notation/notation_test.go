package notation

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"
)

const day = 24 * time.Hour

func accepts[T any](t *testing.T, parse func(string) (T, error), cases map[string]T) {
	for text, want := range cases {
		got, err := parse(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
	}
}

func refuses[T any](t *testing.T, parse func(string) (T, error), cases map[string]string) {
	for text, want := range cases {
		_, err := parse(text)
		require.ErrorContains(t, err, want, text)
	}
}

// The console has no use for these values, and takes an empty field for 0. The other cases are in cases_test.go.
func TestValuesThatOnlyGoReads(t *testing.T) {
	accepts(t, ParseDuration, map[string]time.Duration{"-1.5h": -90 * time.Minute, "-1d": -day, "1ns": 1})
	refuses(t, ParseDuration, map[string]string{
		"": "such as", "1M": "write 1m for minutes", "30": "write 30s, 30m", strings.Repeat("1d", 200): "such as",
	})
	accepts(t, ParseSize, map[string]uint64{"010": 8})
	refuses(t, ParseSize, map[string]string{"": "such as", "1,5GB": "write 1.5GB"})
}

func TestFormats(t *testing.T) {
	require.Equal(t, "30d", FormatDuration(30*day))
	require.Equal(t, "-1d12h", FormatDuration(-36*time.Hour))
	require.Equal(t, "1MiB", FormatSize(1<<20))
	require.Equal(t, "10GB", FormatSize(1e10))
}

func TestTheNameSaysWhatANumberCounts(t *testing.T) {
	named := func(pair string) (uint64, error) {
		name, text, _ := strings.Cut(pair, "=")
		return ParseNumber(name, text)
	}
	accepts(t, named, map[string]uint64{
		"max-bytes=1kB": 1000, "size=1KiB": 1024, "bytes_per_second=1MB/s": 1e6, "publish_rate=60/min": 1,
		"max=1e3": 1000,
	})
	refuses(t, named, map[string]string{"max=1kB": "not a count", "max=1/s": "not a count", "size=1/s": "not a size"})
}

func TestATimeWithoutAZoneIgnoresTheMachine(t *testing.T) {
	defer func(was *time.Location) { time.Local = was }(time.Local)
	time.Local = time.FixedZone("east", 3600)
	at, err := ParseFuture("2027-01-01 09:00", time.Now())
	require.NoError(t, err)
	require.Equal(t, "2027-01-01T09:00:00Z", at.UTC().Format(time.RFC3339))
}

func FuzzDuration(f *testing.F) {
	seed(f, "durations")
	f.Fuzz(func(t *testing.T, text string) {
		got, err := ParseDuration(text)
		if want, goErr := time.ParseDuration(text); goErr == nil {
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
		accepts(t, ParseDuration, map[string]time.Duration{FormatDuration(got): got})
	})
}

func FuzzNumbers(f *testing.F) {
	seed(f, "sizes")
	f.Fuzz(func(t *testing.T, text string) {
		if want, err := strconv.ParseUint(text, 0, 64); err == nil {
			accepts(t, ParseCount, map[string]uint64{text: want})
		}
		if count, err := ParseCount(text); err == nil {
			accepts(t, ParseSize, map[string]uint64{text: count})
		}
		size, _ := ParseSize(text)
		accepts(t, ParseSize, map[string]uint64{FormatSize(size): size})
	})
}

func FuzzRate(f *testing.F) {
	seed(f, "rates")
	f.Fuzz(func(t *testing.T, text string) {
		perSecond, notWhole := ParsePerSecond(text)
		r, err := ParseRate(text)
		if err != nil || r == (Rate{}) {
			return
		}
		again := strings.TrimSuffix(fmt.Sprintf("%d/%v:%d", r.Count, r.Period, r.Burst), ":0")
		accepts(t, ParseRate, map[string]Rate{again: r})
		if notWhole == nil {
			require.Equal(t, time.Duration(r.Count)*time.Second, time.Duration(perSecond)*r.Period)
		}
	})
}

func FuzzTime(f *testing.F) {
	seed(f, "times", "past")
	f.Fuzz(func(t *testing.T, text string) {
		now := time.Unix(1_800_000_000, 0)
		past, pastErr := ParsePast(text, now)
		at, err := ParseTime(text)
		if want, goErr := time.Parse(time.RFC3339, text); goErr == nil {
			require.True(t, err == nil && want.Equal(at))
		}
		if err == nil {
			require.True(t, pastErr == nil && past.Equal(at))
		} else if ago, err := ParseDuration(text); err == nil && ago >= 0 {
			require.True(t, pastErr == nil && past.Equal(now.Add(-ago)))
		}
	})
}

// The rules are tested in internal/textfile. This test checks that the released names reach them.
func TestTextFilesAndTokens(t *testing.T) {
	const raw = "\xef\xbb\xbftq_00\n"
	text, err := Text([]byte(raw))
	require.NoError(t, err)
	require.Equal(t, "tq_00\n", text)
	require.NoError(t, iotest.TestReader(NewTextReader(strings.NewReader(raw)), []byte(text)))
	token, err := Token([]byte(raw))
	require.NoError(t, err)
	require.Equal(t, "tq_00", token)
	_, err = ReadToken(os.DevNull)
	require.ErrorIs(t, err, ErrNoToken)
}
