// Package runbook reads the procedures of the runbook: their blocks of commands, and the states that their comments say
// to wait for.
package runbook
