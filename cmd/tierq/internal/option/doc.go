// Package option turns the options of queues and groups into flags and table columns. The table of options in package
// definitions is the only source, so a new row there appears in `create`, `configure` and `describe` without further
// code.
//
// A command registers a [Flags] or [GroupFlags], calls Check after the command line is parsed, and then calls Apply to
// copy the given flags into a request.
package option
