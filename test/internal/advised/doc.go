// Package advised finds each command that the sources and the runbook advise, and reads the table that says which test
// runs the command.
package advised
