// Package examples runs the programs and proxies of docs/examples against real hosts, and takes the workers of every
// language through one drill. Python and TypeScript use the built packages, outside the checkout. The tests need the
// build tag examples and the programs' tools: run `make examples`.
package examples
