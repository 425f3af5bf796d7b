package cli

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/term"
)

// progress redraws one progress line on a terminal in place, until it is stopped.
type progress struct {
	w    io.Writer
	line func() (done, total int64, text string)
	stop chan struct{}
	gone sync.WaitGroup
}

const progressEvery = 200 * time.Millisecond

// StartProgress starts to draw a progress line on w, and gets the current numbers and text from the callback before
// each redraw. It draws nothing unless w is a terminal or the argument force is true. The returned function stops the
// drawing, and ends the line.
func StartProgress(w io.Writer, force bool, line func() (done, total int64, text string)) func() {
	if !force && !IsTerminal(w) {
		return func() {}
	}
	p := &progress{w: w, line: line, stop: make(chan struct{})}
	p.gone.Add(1)
	go p.run()
	return func() {
		close(p.stop)
		p.gone.Wait()
	}
}

func (p *progress) run() {
	defer p.gone.Done()
	tick := time.NewTicker(progressEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			p.draw()
		case <-p.stop:
			p.draw()
			fmt.Fprintln(p.w)
			return
		}
	}
}

func (p *progress) draw() {
	done, total, text := p.line()
	fmt.Fprintf(p.w, "\r\x1b[K%s%s", bar(done, total), strings.Map(Printable, text))
}

// bar returns a progress bar with the percentage of total that is done. It returns "" if the total is unknown.
func bar(done, total int64) string {
	const width = 30
	if total <= 0 {
		return ""
	}
	n := int(min(done, total) * width / total)
	return fmt.Sprintf("[%s%s] %3d%% ", strings.Repeat("=", n), strings.Repeat(" ", width-n), min(done, total)*100/total)
}

// IsTerminal reports whether stream, a reader or a writer, is a terminal. Checking the file's mode for a character
// device would not be enough, because /dev/null is one too.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
