package notation

import (
	"bufio"
	"io"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
)

const day = 24 * time.Hour

var durations = map[string]time.Duration{
	"0": 0, " 0 ": 0, "168h": 7 * day, "-1.5h": -90 * time.Minute, "1d": day, "2w": 14 * day, "5min": 5 * time.Minute,
	"30S": 30 * time.Second, "1d12h": 36 * time.Hour, "1.5 Days": 36 * time.Hour, "1h 30m": 90 * time.Minute,
	"-1d": -day, "0.1d": 144 * time.Minute, "10MS": 10 * time.Millisecond, "106751d": 106751 * day,
}

var sizes = map[string]uint64{
	"0": 0, "0GB": 0, "1_000_000": 1e6, "0x10": 16, "0x1B": 27, "010": 8, "010kB": 10_000, "1GB": 1e9, "1GiB": 1 << 30,
	"1 GB": 1e9, "1gb": 1e9, "512Mi": 512 << 20, "1.5GiB": 3 << 29, "1,000,000": 1e6, "1e6": 1e6, "100 bytes": 100,
	"1,024B": 1024, "1.1KiB": 1126, "4.35MB": 4_350_000, ".5kB": 500, "9007199254740993B": 1<<53 + 1,
	"18446744073709551615": math.MaxUint64,
}

var counts = map[string]uint64{"0": 0, "1e6": 1e6, "2.5E3": 2500, "1,000": 1000, "1_000": 1000, "0x10": 16, "09": 9}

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

func TestDurations(t *testing.T) {
	accepts(t, ParseDuration, durations)
	refuses(t, ParseDuration, map[string]string{
		"1M": "write 1m for minutes", "30": "write 30s, 30m", "1h30": "lacks a unit", "": "such as", "-": "such as",
		"1y": "7d", "1,5s": "such as", "1e3s": "such as", "5s\n": "such as", "106752d": "at most 106751d",
		strings.Repeat("1d", 200): "such as",
	})
	require.Equal(t, "30d", FormatDuration(30*day))
	require.Equal(t, "-1d12h", FormatDuration(-36*time.Hour))
}

func TestSizes(t *testing.T) {
	accepts(t, ParseSize, sizes)
	refuses(t, ParseSize, map[string]string{
		"1.5": "whole number of bytes", "1.5B": "whole number of bytes", "1.000": "whole number of bytes",
		"1,5": "whole number of bytes", "1,5GB": "write 1.5GB", "1,500GB": "write 1.5GB", "-1GB": "such as",
		"1.2.3GB": "such as", "": "such as", "GB": "such as", "1Gbit": "unknown unit", "0.0001kB": "less than a byte",
		"16EiB": "too large", "18446744073709551616": "too large",
	})
	require.Equal(t, "1MiB", FormatSize(1<<20))
	require.Equal(t, "10GB", FormatSize(1e10))
}

func TestCounts(t *testing.T) {
	accepts(t, ParseCount, counts)
	refuses(t, ParseCount, map[string]string{
		"1.5": "whole", "1.000": "whole", "1,5": "whole", "-1": "whole", "1e-3": "whole", "1.25e1": "whole",
		"1GB": "whole", "1e999999999": "whole", "1e20": "too large",
	})
}

func FuzzDuration(f *testing.F) {
	for text := range durations {
		f.Add(text)
	}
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
	for text := range sizes {
		f.Add(text)
	}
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

func utf16(t testing.TB, order unicode.Endianness, text string) string {
	raw, err := unicode.UTF16(order, unicode.UseBOM).NewEncoder().String(text)
	require.NoError(t, err)
	return raw
}

func TestText(t *testing.T) {
	const text = "grüß 🙂\r\n"
	cases := map[string]string{
		"": "", text: text, markUTF8 + text: text, "\xef\xbb": "\xef\xbb", "\xff\x00\x80": "\xff\x00\x80", markUTF16LE: "",
		utf16(t, unicode.LittleEndian, text): text, utf16(t, unicode.BigEndian, text): text,
	}
	whole := func(raw string) (string, error) { return Text([]byte(raw)) }
	accepts(t, whole, cases)
	accepts(t, func(raw string) (string, error) {
		got, err := io.ReadAll(NewTextReader(iotest.OneByteReader(strings.NewReader(raw))))
		return string(got), err
	}, cases)
	refuses(t, whole, map[string]string{markUTF32LE + "a\x00\x00\x00": "UTF-32", markUTF16LE + "a\x00b": "middle"})
}

func TestTextReaderPassesAShortLineOnWhileThePipeIsOpen(t *testing.T) {
	for raw, want := range map[string]string{"\n": "\n", "a\n": "a\n", utf16(t, unicode.LittleEndian, "\n"): "\n"} {
		r, w := io.Pipe()
		go io.WriteString(w, raw)
		line, err := bufio.NewReader(NewTextReader(r)).ReadString('\n')
		require.NoError(t, err)
		require.Equal(t, want, line)
		require.NoError(t, r.Close())
	}
}

func TestTokenFiles(t *testing.T) {
	const secret = "tq_5ec2e7"
	path := filepath.Join(t.TempDir(), "token")
	read := func(raw string) (string, error) {
		require.NoError(t, os.WriteFile(path, []byte(raw), 0o600))
		token, err := ReadToken(path)
		if err != nil {
			require.ErrorContains(t, err, path)
			require.NotContains(t, err.Error(), secret)
		}
		return token, err
	}
	for _, raw := range []string{
		secret, "\n  " + secret + " \r\n\r\n", markUTF8 + secret, "# für CI\r" + secret + " # until May\n",
		utf16(t, unicode.LittleEndian, secret+"\r\n"), utf16(t, unicode.BigEndian, "# CI\r\n"+secret),
	} {
		accepts(t, read, map[string]string{raw: secret})
	}
	refuses(t, read, map[string]string{
		"": "holds no token", "# " + secret: "holds no token", secret + "\r\n" + secret: "second word in line 2",
		"Bearer " + secret: "second word", utf16(t, unicode.LittleEndian, secret)[2:]: "as UTF-8",
		secret + "\u200b": "character in line 1", strings.Repeat("x", maxTokenFileBytes+1): "larger than 64KiB",
	})
}

func FuzzToken(f *testing.F) {
	f.Add([]byte("# a\r\ntq_00\n"))
	f.Add([]byte(utf16(f, unicode.LittleEndian, "tq_00\r\n")))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if token, err := Token(raw); err == nil {
			require.Regexp(t, `^[!-~]+$`, token)
		}
	})
}
