package message

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/notation"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// sendInput is the input of `tierq send`, either a file or stdin. It counts the bytes read, for the progress line.
type sendInput struct {
	name  string
	r     io.Reader
	close func() error
	// size is the input's size in bytes, or 0 if that is unknown.
	size int64
	// taken is the number of bytes read so far.
	taken atomic.Int64
}

// openInput opens the file that --file names, or stdin if path is empty or "-". A blocked read of the input returns
// when ctx ends.
func openInput(ctx context.Context, a *cli.App, path string) (*sendInput, error) {
	if path == "" || path == "-" {
		stdin := cli.ContextReader(ctx, a.In)
		return &sendInput{name: "stdin", r: stdin, close: func() error { return nil }, size: inputSize(a.In)}, nil
	}
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return nil, cli.Usagef("--file: %s is a directory", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, cli.Usagef("--file: %v", err)
	}
	return &sendInput{name: path, r: cli.ContextReader(ctx, f), close: f.Close, size: inputSize(f)}, nil
}

func (in *sendInput) Read(p []byte) (int, error) {
	n, err := in.r.Read(p)
	in.taken.Add(int64(n))
	return n, err
}

// body reads the whole input unchanged, as the body of one message. It fails if the input exceeds the maximum message
// size.
func (in *sendInput) body() ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(in, client.MaxBodyBytes+1))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", in.name, err)
	}
	if len(body) > client.MaxBodyBytes {
		return nil, code.New(code.TooLarge,
			"%s has more than %s, the maximum size of a message: send a reference to it, or its lines with --lines",
			in.name, notation.FormatSize(client.MaxBodyBytes))
	}
	return body, nil
}

// lineReader splits an input into lines, which are the message bodies of `tierq send --lines`.
type lineReader struct {
	in    *sendInput
	r     *bufio.Reader
	raw   bool
	count int
	warn  func(string)
}

// lines returns a reader of the input's lines. By default it treats the input as text: it accepts LF and CR LF, drops a
// byte order mark, and converts UTF-16. If raw is set, it splits at LF and changes nothing else.
func (in *sendInput) lines(raw bool, warn func(string)) *lineReader {
	var r io.Reader = in
	if !raw {
		r = notation.NewTextReader(in)
	}
	return &lineReader{in: in, r: bufio.NewReaderSize(r, 256<<10), raw: raw, warn: warn}
}

// next returns the next line without its line ending. A last line that has no line ending is returned too. At the end
// of the input, next returns io.EOF.
func (l *lineReader) next() ([]byte, error) {
	l.count++
	line, err := l.withEnd()
	switch {
	case err == io.EOF:
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("line %d of %s: %w", l.count, l.in.name, err)
	}
	line, ended := bytes.CutSuffix(line, []byte("\n"))
	switch {
	case l.raw:
	case ended:
		line = bytes.TrimSuffix(line, []byte("\r"))
	case l.count == 1 && bytes.ContainsRune(line, '\r'):
		l.warn("warning: " + l.in.name + " has CR but no LF, so it is one line: end the lines with LF")
	}
	return line, nil
}

func (l *lineReader) withEnd() ([]byte, error) {
	var line []byte
	for {
		part, err := l.r.ReadSlice('\n')
		line = append(line, part...)
		switch {
		case err == nil, err == io.EOF && len(line) > 0:
			return line, nil
		case err != bufio.ErrBufferFull:
			return nil, err
		case len(line) > client.MaxBodyBytes+1:
			return nil, code.New(code.TooLarge, "line %d has more than %d bytes: send less, or a reference to it",
				l.count, client.MaxBodyBytes)
		}
	}
}

// inputSize returns the size of r in bytes if r is a regular file, and otherwise 0.
func inputSize(r io.Reader) int64 {
	f, ok := r.(*os.File)
	if !ok {
		return 0
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return 0
	}
	return info.Size()
}
