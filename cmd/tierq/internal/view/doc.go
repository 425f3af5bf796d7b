// Package view formats messages and consumer groups for output. Several groups of commands print the same things: for
// example, `queue describe` and `group list` both show groups, and `receive` and `group claim` both print deliveries.
// Their shared code is here, so that the columns and JSON fields stay the same everywhere.
//
// Scripts depend on the names and the order of these columns and fields. Add new ones only at the end.
package view
