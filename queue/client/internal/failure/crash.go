package failure

import (
	"fmt"
	"io"
	"runtime"
	"strings"
)

// maxFrames bounds the stack of a Crash.
const maxFrames = 64

// Crash is the error of a callback that has panicked or called runtime.Goexit. The verb %+v adds its stack.
type Crash struct{ text, stack string }

// Crashed must be called from a deferred function with the result of recover, which is nil after runtime.Goexit.
//
// The stack has neither a goroutine's number nor arguments, so equal crashes have equal stacks, which a host stores
// once.
func Crashed(callback string, recovered any) *Crash {
	c := &Crash{text: "the " + callback + " called runtime.Goexit"}
	if recovered != nil {
		c.text = fmt.Sprintf("panic: %v", recovered)
	}
	callers := make([]uintptr, maxFrames)
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers)])
	var stack strings.Builder
	for more := true; more; {
		var f runtime.Frame
		if f, more = frames.Next(); f.Function == "runtime.gopanic" || f.Function == "runtime.Goexit" {
			stack.Reset() // The frames so far are those of the deferred function.
		} else if !strings.HasPrefix(f.Function, "runtime.") {
			fmt.Fprintf(&stack, "%s\n\t%s:%d\n", f.Function, f.File, f.Line)
		}
	}
	c.stack = stack.String()
	return c
}

func (c *Crash) Error() string { return c.text }

// Format is part of fmt.Formatter.
func (c *Crash) Format(to fmt.State, verb rune) {
	if verb == 'v' && to.Flag('+') {
		_, _ = io.WriteString(to, c.text+"\n"+c.stack)
	} else {
		fmt.Fprintf(to, fmt.FormatString(to, verb), c.text)
	}
}
