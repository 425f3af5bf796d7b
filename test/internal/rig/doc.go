// Package rig starts tierq as real processes for tests and benchmarks, and looks at them as an operator can: through
// the API, the admin listener, the command line and the logs.
//
// A [Process] and a [Place] need no test, so the benchmark uses them too. A [Fleet] belongs to one test, and reports to
// that test. Its hosts end with the test, and a failed test keeps their data, logs and stacks.
//
// The package needs Linux, for /proc, mounts, and the signal that ends a host with its test. It must not import the
// server's packages: each test binary that uses it would link them.
package rig
