package systemd

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"syscall"
)

// ErrorPrefix gives a line of the journal the priority err. journald removes the prefix.
const ErrorPrefix = "<3>"

// prefixes are the priorities of syslog(3), by the names that zap and slog give their levels.
var prefixes = map[string]string{
	"debug": "<7>", "info": "<6>", "warn": "<4>", "error": ErrorPrefix, "dpanic": "<2>", "panic": "<2>", "fatal": "<2>",
}

// levelField finds the level of a line of zap or slog. Only the time may come before it, so no user's text is taken.
var levelField = regexp.MustCompile(`^(?:\{(?:"time":"[^"]*",)?"level":"|time=\S+ level=)([A-Za-z]+)`)

// IsJournal says whether w is the stream that systemd has connected to the journal. The variable alone does not tell,
// because a script that redirects a program's output still passes it on.
func IsJournal(w io.Writer) bool {
	f, isFile := w.(*os.File)
	stream := os.Getenv("JOURNAL_STREAM")
	if !isFile || stream == "" {
		return false
	}
	info, err := f.Stat()
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stream == fmt.Sprintf("%d:%d", stat.Dev, stat.Ino)
}

// Priorities returns a writer that gives each line of zap or slog the priority of its level, if stderr is the journal.
// Otherwise it returns out, which leads to stderr. Each Write must be one line.
func Priorities(out, stderr io.Writer) io.Writer {
	if !IsJournal(stderr) {
		return out
	}
	return prioritized{out}
}

type prioritized struct{ out io.Writer }

func (p prioritized) Write(line []byte) (int, error) {
	var prefix string
	if match := levelField.FindSubmatch(line); match != nil {
		prefix = prefixes[strings.ToLower(string(match[1]))]
	}
	n, err := p.out.Write(append([]byte(prefix), line...))
	return max(n-len(prefix), 0), err
}
