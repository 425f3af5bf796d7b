// Package upgrade upgrades a running fleet of a release host by host. The tests need the build tag upgrade and the
// release's program: run `make compat-upgrade`.
package upgrade
