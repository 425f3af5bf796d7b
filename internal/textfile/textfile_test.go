package textfile

import (
	"bufio"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
)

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

func utf16(t testing.TB, order unicode.Endianness, text string) string {
	raw, err := unicode.UTF16(order, unicode.UseBOM).NewEncoder().String(text)
	require.NoError(t, err)
	return raw
}

func TestDecode(t *testing.T) {
	const text = "grüß 🙂\r\n"
	cases := map[string]string{
		"": "", text: text, markUTF8 + text: text, "\xef\xbb": "\xef\xbb", "\xff\x00\x80": "\xff\x00\x80",
		markUTF16LE: "", utf16(t, unicode.LittleEndian, text): text, utf16(t, unicode.BigEndian, text): text,
	}
	whole := func(raw string) (string, error) { return Decode([]byte(raw)) }
	accepts(t, whole, cases)
	accepts(t, func(raw string) (string, error) {
		got, err := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(raw))))
		return string(got), err
	}, cases)
	refuses(t, whole, map[string]string{markUTF32LE + "a\x00\x00\x00": "UTF-32", markUTF16LE + "a\x00b": "middle"})
}

func TestReaderPassesAShortLineOnWhileThePipeIsOpen(t *testing.T) {
	for raw, want := range map[string]string{"\n": "\n", "a\n": "a\n", utf16(t, unicode.LittleEndian, "\n"): "\n"} {
		r, w := io.Pipe()
		go io.WriteString(w, raw)
		line, err := bufio.NewReader(NewReader(r)).ReadString('\n')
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
		secret + "\u200b": "character in line 1", strings.Repeat("x", maxTokenFileBytes+1): "is larger than 64KiB,",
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
