// Command bench sets TierQ beside other systems on this machine, in one run, with one load generator. TierQ, an older
// TierQ, JetStream and RabbitMQ have three processes, three replicas and an fsync before every confirmation. Redis has
// one process, an fsync and no replica. TierQ also runs with two full hosts and a witness, and with clients that keep
// to HTTP/2. The floor and the bare engine of package bare show what the machine allows. The command prints each row as
// it ends, and then the medians and ratios as Markdown. An interrupted run still prints its report.
//
// Usage, from the repository's root:
//
//	make measure NAME=bench-peers                               # three rounds, beside the release
//	make measure NAME=bench-peers BENCH='-rows short,features'  # two of the parts
//	make measure NAME=bench-peers BENCH='-rows short -rtt 1ms'  # as if in different zones; needs root and iproute2
//	go -C test/bench run . -only tierq,nats -rows '48 queues'
//	go -C test/bench run . -only tierq -rate 5000 -crowd 20s -profiles /tmp/profiles
//
// The flag -h lists all flags. JetStream is part of this binary. RabbitMQ and Redis take part if they are on PATH:
// environment.yml installs them from conda-forge, and Debian's rabbitmq-server and redis-server work too. The command
// needs Linux. All servers listen on loopback, keep their data in a temporary directory, and end with the command.
//
// # Parts
//
//   - short: rows of a few seconds, with one synchronous producer, 1,024 publishes in flight, or a fixed rate.
//   - backlog: one queue is filled with 2 GiB in messages of 1 KiB, and is then consumed from the disk. The same
//     follows with messages of 64 KiB. The consumer's clock starts at the first delivery. A consumer that is not done
//     after -consume gets its rate so far, with a note.
//   - crowd: 1,000 clients with connections of their own publish single messages to 8 queues. The result is the
//     highest rate that holds for 60 s.
//   - features: for each feature, such as dedup ids or key order, a queue is filled with 150,000 messages and then
//     drained for at most -duration. Each fill waits up to 5 s for the servers to be idle. The report sets each rate
//     against that of plain messages.
//
// Four more parts take minutes each, and run only if -rows names them:
//
//   - large: delays and dedup ids at ten times that size, the ids after 5,000,000 others.
//   - idle: the CPU of a fleet, 20 s after 9,000 queues were created.
//   - cold: how late 5,000 delayed messages come that are due within a minute, in 2,000 cold queues.
//   - disk: one queue is filled with JSON, while another one moves 2,000 messages a second. The note has the peak of
//     the servers' disk space, and their space after ten minutes without load.
//
// The systems take turns in each part of each round, and another system goes first in each round. Only one system runs
// at a time, and each turn starts with an empty directory. TierQ and the older TierQ take all parts, and JetStream the
// first three. The other systems take backlog and crowd only if -only names them, and the floor and the bare engine
// keep no backlog and take no bodies of 64 KiB.
//
// # The load
//
// Bodies are random and differ from each other, so no store gains by compression, except in the part disk. Before the
// clock starts, every client has connected and published once, and the consumers have handled those messages. A timed
// row then warms up for a third of its time, at most 2 s.
//
// The load shares the cores with the servers, so it is kept cheap. It has a heap floor, and it starts no goroutine for
// a publish: each driver hears of confirmations in the cheapest way that its library offers. TierQ is built as it is
// released, and its clients have default options, with 16 handlers for each consumer. With -old-source, the older TierQ
// is driven by its own client. Every row gives the CPU time of a message, for the servers and for the load, over the
// measured part only. The load's figure includes the system's client library.
//
// Every row also gives the servers' counts for a message: Raft messages received, fsyncs of the log, context switches,
// bytes allocated and bytes written to the disk. Counts vary far less than rates, so judge a change by both. Of other
// brokers, only the context switches and the written bytes are known. The written bytes are the block device's, so they
// include the file system's journal, and whatever else the machine writes.
//
// A row with a rate is an open loop. Each message is due at a fixed time, whatever has been answered, and its latency
// runs from that time until a handler has it. A stalled client therefore cannot hide a stall.
//
// # The highest rate
//
// A rate holds if no publish fails, every message is delivered, and at most 1 % of the messages take more than
// 131.8 ms. The rates that are tried lie 10 % apart, and 10,000/s is one of them. Probes of 4 s find a candidate. A
// probe allows 2 % of late messages and is tried twice, because a single pause can spoil so short a run. A run of 60 s
// then confirms the candidate, or the search steps down. Probes and confirmations end as soon as too many messages are
// late. The load collects its garbage before each of them, and the queues are drained after each. A run that passes
// names the stretches in which messages were late. A later round begins at the result of the round before.
//
// # Failures
//
// Every row has a time limit. A system that does not start, loses a process, or exceeds the limit gets the reason in
// place of figures, and is started anew for the next row. The report takes the median of each figure on its own, and
// counts a failed round as the worst one.
package main
