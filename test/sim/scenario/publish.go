//go:build sim && linux && amd64

package main

import (
	"bytes"
	"context"
	"strconv"
	"time"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/sim/internal/check"
)

// message is what the users know of a message beside its account.
type message struct {
	id        uint64
	key       string
	sent, due time.Time
	// poison makes consumers reject the message until it is redriven.
	poison bool
	body   *check.Body

	acknowledged, delivered bool
	// partition and answered are those of the acknowledgement.
	partition uint32
	answered  time.Time
	// acked says that an ack was answered OK, or has an unknown outcome.
	acked bool
	// ackEpoch is the latest epoch whose receipt a consumer has begun to ack.
	ackEpoch uint64
	// missedIn is the epoch in which a receive with the message's min_index has lacked it, or 0.
	missedIn uint64
}

const markBytes = 24

func (u *users) newMessage(q *queue) (*message, client.Message) {
	m := &message{id: uint64(len(q.messages) + 1), sent: time.Now()}
	q.messages = append(q.messages, m)
	text := make([]byte, markBytes+pick(u.run, 0, 0, 200, 200, 6000, q.padding))
	for i := range markBytes {
		text[i] = byte(u.rand.Uint32())
	}
	out := client.Message{Body: account.BodyOf(m.id, text)}
	if q.spec.KeyOrder {
		m.key = string(rune('a' + u.rand.IntN(4)))
		out.Key = []byte(m.key)
	}
	if ordinary := q.consumer == streaming || q.consumer == polling; ordinary && !u.quiet && !q.steady {
		if m.poison = u.oneIn(25); !q.spec.KeyOrder && u.oneIn(12) {
			out.Delay = sec + u.upTo(6*sec).Round(ms)
		}
	}
	m.due, m.body = m.sent.Add(out.Delay), u.copies.Sending(text[:markBytes])
	q.account.Sending(m.id, out.Body)
	return m, out
}

func (u *users) messageOf(q *queue, body []byte) *message {
	number, _, _ := bytes.Cut(body, []byte{'\t'})
	id, _ := strconv.Atoi(string(number))
	if id < 1 || id > len(q.messages) {
		u.fail("safety: %s has a message that nobody has sent: %.40q", q.name, body)
	}
	return q.messages[id-1]
}

// burst publishes a few messages, each after the answer to the last.
func (u *users) burst(q *queue) {
	for range pick(u.run, 1, 1, 2, 8) {
		if !u.quiet {
			answers, err := u.publish(q.ctx, q, pick(u.run, 1, 1, 1, 3))
			if err == nil && q.consumer == reading {
				u.readOwnWrite(q, q.messages[len(q.messages)-1], answers[len(answers)-1].Index)
			}
		}
	}
}

// publish sends n messages in one call, and checks G1, G2 and G6 on the answers.
func (u *users) publish(ctx context.Context, q *queue, n int) ([]client.Published, error) {
	messages, out := make([]*message, n), make([]client.Message, n)
	for i := range n {
		messages[i], out[i] = u.newMessage(q)
	}
	answers, err := u.client.Publish(ctx, q.name, out...)
	if len(answers) != n {
		u.fail("G2: %d answers to %d messages: %v", len(answers), n, err)
	}
	for i, p := range answers {
		u.answered(q, messages[i], p)
	}
	return answers, err
}

func (u *users) answered(q *queue, m *message, p client.Published) {
	u.detail("users", "%s message %d: %+v", q.name, m.id, p)
	q.account.Answered(m.id, p)
	u.checkAccount(q)
	promised := 0
	if m.acknowledged = p.Err == nil; m.acknowledged {
		u.count("total: acknowledged publishes")
		m.partition, m.answered = p.Partition, time.Now()
		if promised = max(1, int(p.DataCopies)); q.spec.StrictDurability {
			promised = max(2, promised)
		}
		u.must(q.partition(p.Partition).order.Stored(m.id, p.Address, m.key), "G6: %s", q.name)
	}
	u.must(u.copies.Answered(m.body, promised), "G1: %s message %d", q.name, m.id)
}
