// Package failure turns a handler's error into the two texts that a job's history keeps: a reason of one line, and a
// detail with the causes and the stack. The methods of an error are the program's code, and may panic.
package failure

import (
	"fmt"
	"reflect"
	"runtime"
	"strings"
)

const (
	// MaxReasonBytes bounds the result of Reason and Line.
	MaxReasonBytes = 200
	// MaxDetailBytes is what a host keeps of a detail.
	MaxDetailBytes = 8 << 10
	// maxCauses bounds the walk through an error's causes, which may form a circle.
	maxCauses = 32
	// maxCauseBytes keeps the text of one cause from crowding out the other causes and the stack.
	maxCauseBytes = 1 << 10
)

// Line returns the start of a text as one line of UTF-8.
func Line(text string) string { return head(oneLine(head(text, 2*MaxReasonBytes)), MaxReasonBytes) }

// Reason returns the text of err as one line. The line ends with the root cause, even if the text is too long or leaves
// that cause out.
func Reason(err error) string {
	text, root := err.Error(), err
	for range maxCauses {
		if causes := causesOf(root); len(causes) > 0 {
			root = causes[len(causes)-1]
		}
	}
	line, cause := Line(text), head(Line(root.Error()), MaxReasonBytes/2)
	switch {
	case strings.Contains(line, cause):
		return line
	case len(line+": "+cause) <= MaxReasonBytes:
		return line + ": " + cause
	}
	return head(line, MaxReasonBytes-len("...: "+cause)) + "...: " + cause
}

// Detail returns err with its causes, and the stack of the innermost error that prints one for %+v. Most Go errors have
// no stack, so the function handler is named in that case, unless handler is nil.
func Detail(err error, handler any) string {
	var out strings.Builder
	stack, left := "", maxCauses
	var walk func(err error, indent, label string)
	walk = func(err error, indent, label string) {
		if left--; left < 0 {
			return
		}
		text := err.Error()
		fmt.Fprintf(&out, "%s%s%T: %s\n", indent, label, err, cut(text, maxCauseBytes))
		if _, formats := err.(fmt.Formatter); formats {
			if long := fmt.Sprintf("%+v", err); long != text && strings.Contains(long, "\n") {
				stack = strings.TrimPrefix(long, text+"\n")
			}
		}
		causes := causesOf(err)
		if len(causes) > 1 {
			indent += "  "
		}
		for _, cause := range causes {
			walk(cause, indent, "caused by ")
		}
	}
	walk(err, "", "")
	if stack == "" && handler != nil {
		stack = "returned by " + locate(handler)
	}
	return Cut(strings.TrimSpace(out.String() + "\n" + stack))
}

// Cut returns a detail as a host would keep it: UTF-8, and without the middle if it is too long.
func Cut(detail string) string { return cut(detail, MaxDetailBytes) }

func cut(text string, bytes int) string {
	const gap = "\n...\n"
	if len(text) > bytes {
		text = text[:bytes/2-len(gap)] + gap + text[len(text)-bytes/2:]
	}
	return strings.ToValidUTF8(text, "")
}

func head(text string, bytes int) string {
	return strings.ToValidUTF8(text[:min(len(text), bytes)], "")
}

var lineEnds = strings.NewReplacer("\r\n", "; ", "\n", "; ", "\r", "; ")

func oneLine(text string) string { return lineEnds.Replace(strings.TrimSpace(text)) }

func causesOf(err error) (causes []error) {
	var all []error
	switch e := err.(type) {
	case interface{ Unwrap() error }:
		all = []error{e.Unwrap()}
	case interface{ Unwrap() []error }:
		all = e.Unwrap()
	}
	for _, cause := range all {
		if cause != nil {
			causes = append(causes, cause)
		}
	}
	return causes
}

// locate returns a function's name and place, as a stack has them. The compiler's wrapper of a method has no place.
func locate(function any) string {
	f := runtime.FuncForPC(reflect.ValueOf(function).Pointer())
	if name, isMethod := strings.CutSuffix(f.Name(), "-fm"); isMethod {
		return name
	}
	file, line := f.FileLine(f.Entry())
	return fmt.Sprintf("%s\n\t%s:%d", f.Name(), file, line)
}
