// Package node runs a whole TierQ host inside a program, as `tierq serve` does: the Raft host, a partition in service
// for every full replica, the host's part in its fleet, and the listeners.
//
// A program gets a [Config] from [SingleOptions] or [LoadConfig], or fills in the fields. [Open] starts the host,
// [Node.AwaitReady] waits until the host serves, and [Node.Shutdown] or [Node.Close] stops the host. A witness host is
// opened in the same way, and has no partitions and no API. [OpenDev] opens two full hosts and a witness at once.
//
// Messages go through package [github.com/tierq/tierq/queue/client], with the address from [Node.APIAddr]. Tests use
// [github.com/tierq/tierq/node/nodetest].
//
// An import leaves log, slog and the pprof routes of http.DefaultServeMux alone. [Run] is for a process that does
// nothing else, because Run also tunes the garbage collector. docs/reference/go-client.md lists what hosts share with
// their process.
package node
