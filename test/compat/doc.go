// Package compat checks that what worked with a release still works: its commands and flags, its data directories,
// its backups and its definitions files. The tests read records, and need neither a release nor git history.
//
// testdata/releases.txt lists the releases, oldest first, and each release has a directory in testdata. There,
// `make compat-record` plays the scripts and writes the records. A script continues the script of the same name of the
// release before, so it adds only what its release can store. program.ask describes the lines of a script.
//
// `make compat` adds the Go API (apicheck), the packages for Python and TypeScript (the build tag sdk), and the upgrade
// of a running fleet (TestUpgrade in test/upgrade).
package compat
