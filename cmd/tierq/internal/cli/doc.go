// Package cli is what all commands of the tierq program share. [App] holds the streams and the global flags of one run.
// Its methods create clients from those flags, print tables to stdout, and print notes to stderr.
//
// A typical command checks its arguments, calls [App.WithClient], builds a [Table] from the response, and prints the
// table with [App.Print] or [App.PrintOne].
//
// A command returns its error, and never prints it or exits. Package main turns the error into one line on stderr and
// an exit code. [Usagef] reports a wrong command line, [CheckFailed] reports a check that has failed, and a *code.Error
// reports a refusal by the fleet or an unreachable fleet. [OnCancel] adds the text to print if the user has pressed
// Ctrl-C.
//
// The package knows no individual command.
package cli
