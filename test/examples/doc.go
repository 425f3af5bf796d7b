// Package examples runs the programs of docs/examples against real hosts. The tests need the build tag examples and the
// programs' tools: run `make examples`.
package examples
