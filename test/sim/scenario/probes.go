//go:build sim && linux && amd64

package main

import (
	"context"
	"time"

	"connectrpc.com/connect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// The Go client hides which host answers, and repeats calls. These consumers call one host at a time.

// receiveAt makes one receive without a wait.
func (u *users) receiveAt(h *host, q *queue, most uint32, minIndex uint64) (got []*delivery, epoch uint64, err error) {
	asked := time.Now()
	err = attempt(2*sec, func(ctx context.Context) error {
		answer, err := h.stubs.Group.Receive(ctx,
			connect.NewRequest(&tierqv1.ReceiveRequest{Queue: q.name, Group: group, MaxMessages: most,
				WaitMs: new(uint32), Partition: new(uint32), MinIndex: minIndex}))
		if err != nil {
			return err
		}
		epoch = answer.Msg.Epoch
		for _, m := range answer.Msg.Messages {
			d := &client.Delivery{Address: m.Address, Receipt: m.Receipt, Body: m.Body, Attempt: m.Attempt,
				Lease: time.Duration(m.LeaseMs) * ms, Producer: m.ProducerId, Round: m.Round}
			got = append(got, u.delivered(q, d, asked))
		}
		return nil
	})
	return got, epoch, err
}

// compete takes fewer messages than the producer sends, so that every home has some to hand out. It holds each message
// for a while, so that receipts outlive their homes.
func (u *users) compete(q *queue, h *host) {
	for ; !u.quiet; time.Sleep(200*ms + u.upTo(400*ms)) {
		got, _, _ := u.receiveAt(h, q, 1, 0)
		for _, d := range got {
			u.home = h
			time.AfterFunc(u.upTo(pick(u.run, 100*ms, 3*sec, 6*sec)), func() { u.settle(q, d) })
		}
	}
}

// readOwnWrite checks G3. A receive whose answer was lost may hold the message, so its next delivery decides.
func (u *users) readOwnWrite(q *queue, m *message, index uint64) {
	for _, h := range u.fullHosts() {
		got, epoch, err := u.receiveAt(h, q, 1000, index)
		if err != nil {
			continue
		}
		for _, d := range got {
			go u.settle(q, d)
		}
		if u.count("total: receives with min_index"); !m.delivered && !u.quiet { // Then a further consumer polls.
			m.missedIn = epoch
		}
		return
	}
}
