// Package bulk runs bulk operations on the messages of a group: retry, remove, dead-letter and recover. The API has one
// call for all four, ActOnMessages, which handles a limited number of messages at a time. This package repeats that
// call until it is done, adds up the results, and advises the user about messages that the operation could not reach.
//
// The subcommands of `tierq message` use the package, and so do `group lift` and `group explain`.
package bulk
