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

// sendInput is the file or the stdin that a send reads.
type sendInput struct {
	name  string
	r     io.Reader
	close func() error
	size  int64        // 0 if unknown
	taken atomic.Int64 // bytes that were read
}

// openInput opens the file of --file. Without a path, or with "-", the input is stdin. Reads end with ctx.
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

// body returns the whole input, byte for byte.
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

// lineReader cuts an input into the bodies of `send --lines`.
type lineReader struct {
	in    *sendInput
	r     *bufio.Reader
	raw   bool
	count int
	warn  func(string)
}

// lines reads the input as a text file of any system, or if raw as bytes in which only a line feed is special.
func (in *sendInput) lines(raw bool, warn func(string)) *lineReader {
	var r io.Reader = in
	if !raw {
		r = notation.NewTextReader(in)
	}
	return &lineReader{in: in, r: bufio.NewReaderSize(r, 256<<10), raw: raw, warn: warn}
}

// next returns a line without its line end; a last line without one counts. The error at the end is io.EOF.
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

// inputSize is how much r will give, if that can be known.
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
