// Package jobs runs typed jobs on a queue. It builds on the client's Publish and Consume, and needs no other module.
//
// A job is an ordinary message: the header "kind" names its [Kind], and the body is its payload in JSON. So any program
// can enqueue a job:
//
//	curl 'localhost:7188/v1/queues/mail/messages?header.kind=welcome' -d '{"To":"ada"}'
//
// A [Worker] routes each job to the handler of its kind, under a time limit. The handler's result settles the job as
// for a [client.Handler]: nil finishes the job, and an error retries it by the group's policy. Three kinds of job reach
// no handler:
//
//   - A job of an unknown kind comes again without using an attempt, because a deploy may be under way.
//   - A message without a kind becomes a dead letter, because no deploy can mend it.
//   - A payload that does not decode becomes a dead letter too. Unknown fields are ignored.
//
// Delivery is at least once, so a handler must be safe to repeat.
package jobs
