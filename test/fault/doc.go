// Package fault runs fleets of real processes, kills, freezes and cuts them, and keeps an account of every message.
//
// The tests start processes, so they need the build tag integration. Each test prints its seed, which -seed repeats,
// and one line of account. The tests use only what a user has: the program, its configuration file, the API and the Go
// client.
package fault
