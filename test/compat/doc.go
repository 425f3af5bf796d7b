// Package compat checks that what worked with the release still works: its commands and flags, its data directories
// and its backups. The tests read records in testdata, and need neither the release nor git history.
// `make compat-record` writes the records anew from the commit in testdata/release.txt.
//
// `make compat` adds the Go API (apicheck) and the upgrade of a running fleet (TestUpgrade in test/fault).
package compat
