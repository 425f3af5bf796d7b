package work

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tierq/tierq/node/notation"
)

const maxHeaderFileBytes = 16 << 10

var headerLine = regexp.MustCompile("^([-!#$%&'*+.^_`|~0-9A-Za-z]+):[ \t]*([!-~][ -~]*)$")

// headerFile holds the headers that a user adds to each request.
type headerFile struct {
	path string // "" if there is nothing to read again

	mu      sync.Mutex
	headers http.Header
	read    time.Time
}

// openHeaderFile reads lines of "Name: value". The path "" gives no headers. An error never quotes a value.
func openHeaderFile(path string) (f *headerFile, err error) {
	f = &headerFile{read: time.Now()}
	if path == "" {
		return f, nil
	}
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() { // A pipe can be read only once.
		f.path = path
	}
	f.headers, err = readHeaders(path)
	return f, err
}

// current reads the file at most once a second, so a rotated secret needs no restart. While the file is missing or
// invalid, its last valid headers stay. The caller must not change the result.
func (f *headerFile) current() http.Header {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.path != "" && time.Since(f.read) >= time.Second {
		f.read = time.Now()
		if headers, err := readHeaders(f.path); err == nil {
			f.headers = headers
		}
	}
	return f.headers
}

func readHeaders(path string) (http.Header, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	raw, err := io.ReadAll(io.LimitReader(file, maxHeaderFileBytes+1))
	if err != nil {
		return nil, err
	}
	if len(raw) > maxHeaderFileBytes {
		return nil, fmt.Errorf("the file must have at most %d bytes", maxHeaderFileBytes)
	}
	text, err := notation.Text(raw)
	if err != nil {
		return nil, err
	}
	return parseHeaders(text)
}

func parseHeaders(text string) (http.Header, error) {
	headers := http.Header{}
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		switch parts := headerLine.FindStringSubmatch(line); {
		case line == "" || line[0] == '#':
		case parts == nil:
			return nil, fmt.Errorf(`line %d: write "Name: value" in printable ASCII`, i+1)
		case isOwnHeader(http.CanonicalHeaderKey(parts[1])):
			return nil, fmt.Errorf("line %d: tierq sets %s itself: remove the line", i+1, parts[1])
		default:
			headers.Add(parts[1], parts[2])
		}
	}
	if len(headers) == 0 {
		return nil, errors.New(`the file has no header: write a line such as "Authorization: Bearer SECRET"`)
	}
	return headers, nil
}

// isOwnHeader reports whether the runner sets the header with this canonical name.
func isOwnHeader(name string) bool {
	return strings.HasPrefix(name, "Tierq-Job-") ||
		slices.Contains([]string{"Content-Length", "Content-Type", "Traceparent", "Transfer-Encoding"}, name)
}
