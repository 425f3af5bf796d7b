package lean

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/textproto"
	"strconv"
)

// The kinds of frames. Part of the protocol; do not renumber.
const (
	kindHead = 1
	kindData = 2
	kindEnd  = 3
	kindPing = 4
)

const (
	frameHeadBytes  = 4
	maxPayloadBytes = 1<<24 - 1
	// maxHeadBytes bounds the head of a response, and the answer to the upgrade.
	maxHeadBytes = 32 << 10
)

var errBadFrame = errors.New("the other side does not speak " + protocol)

func appendFrameHead(to []byte, kind byte, length int) []byte {
	return append(to, kind, byte(length>>16), byte(length>>8), byte(length))
}

// frameReader reads a body from frames. Only the end frame gives io.EOF.
type frameReader struct {
	from *bufio.Reader
	left int   // of the current payload
	err  error // ends the reading
}

// next reads up to the payload of the next frame that is no ping.
func (r *frameReader) next() (kind byte, err error) {
	for {
		head, err := r.from.Peek(frameHeadBytes)
		if err != nil {
			return 0, cutOff(err)
		}
		kind, r.left = head[0], int(head[1])<<16|int(head[2])<<8|int(head[3])
		_, _ = r.from.Discard(frameHeadBytes) // The bytes are buffered.
		switch {
		case kind < kindHead || kind > kindPing, (kind == kindHead || kind == kindData) != (r.left > 0):
			return 0, errBadFrame
		case kind != kindPing:
			return kind, nil
		}
	}
}

// Read implements io.Reader.
func (r *frameReader) Read(p []byte) (n int, err error) {
	if r.err == nil && r.left == 0 {
		switch kind, err := r.next(); {
		case err != nil:
			r.err = err
		case kind == kindEnd:
			r.err = io.EOF
		case kind != kindData:
			r.err = errBadFrame
		}
	}
	if r.err != nil {
		return 0, r.err
	}
	n, err = r.from.Read(p[:min(len(p), r.left)])
	r.left, r.err = r.left-n, cutOff(err)
	return n, r.err
}

// readHead reads the frame that begins a response.
func (r *frameReader) readHead() (status int, _ http.Header, err error) {
	kind, err := r.next()
	if err != nil {
		return 0, nil, err
	}
	if kind != kindHead || r.left > maxHeadBytes {
		return 0, nil, errBadFrame
	}
	payload := make([]byte, r.left)
	if _, err := io.ReadFull(r, payload); err != nil {
		return 0, nil, err
	}
	text := textproto.NewReader(bufio.NewReaderSize(bytes.NewReader(payload), len(payload)))
	line, _ := text.ReadLine() // An empty line is no status.
	status, badStatus := strconv.Atoi(line)
	header, badHeader := text.ReadMIMEHeader()
	if badStatus != nil || badHeader != nil || status < 200 || status > 999 {
		return 0, nil, errBadFrame
	}
	return status, http.Header(header), nil
}

func encodeHead(status int, h http.Header) []byte {
	b := bytes.NewBuffer(fmt.Appendf(nil, "%d\r\n", status))
	_ = h.Write(b) // A buffer takes all.
	return append(b.Bytes(), "\r\n"...)
}

var errClosed = errors.New("the other side closed the connection")

// cutOff keeps the end of a connection from looking like the end of a body.
func cutOff(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errClosed
	}
	return err
}
