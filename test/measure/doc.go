// Package measure measures fleets of real processes: failover, catch-up, scale, idle shards, noisy neighbours and a
// steady load. Most tests need a quiet machine, and run only with their flag; `make measure` lists the runs.
package measure
