//go:build linux

package rig

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"connectrpc.com/connect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// Stubs call one host's API. Unlike a client, they follow no redirect, repeat no call, and remember nothing.
type Stubs struct {
	Queue  tierqv1connect.QueueServiceClient
	Group  tierqv1connect.GroupServiceClient
	status tierqv1connect.StatusServiceClient
}

// Stubs returns the stubs of this host, for the fleet's tenant.
func (h *Host) Stubs() Stubs {
	if h.Fleet.tls != nil {
		name, _, _ := net.SplitHostPort(h.API)
		transport := &http.Transport{TLSClientConfig: h.Fleet.tls.Client(name), DisableKeepAlives: true}
		return NewStubs(&http.Client{Transport: transport}, "https://"+h.API)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.calls == nil {
		r := NewStubs(h.Fleet.PlainHTTP(), "http://"+h.API)
		h.calls = &r
	}
	return *h.calls
}

// NewStubs returns stubs that call the URL base through c.
func NewStubs(c *http.Client, base string) Stubs {
	return Stubs{
		Queue:  tierqv1connect.NewQueueServiceClient(c, base),
		Group:  tierqv1connect.NewGroupServiceClient(c, base),
		status: tierqv1connect.NewStatusServiceClient(c, base),
	}
}

// DetailOf returns the detail of a refused call, or nil if the error has none.
func DetailOf(err error) *tierqv1.ErrorDetail {
	var ce *connect.Error
	if !errors.As(err, &ce) {
		return nil
	}
	for _, d := range ce.Details() {
		if v, err := d.Value(); err == nil {
			if m, ok := v.(*tierqv1.ErrorDetail); ok {
				return m
			}
		}
	}
	return nil
}

// CodeOf returns the code of a failed call, or 0 if the error has none.
func CodeOf(err error) code.Code {
	var e *code.Error
	if errors.As(err, &e) {
		return e.Code
	}
	if d := DetailOf(err); d != nil {
		return code.Code(d.Code)
	}
	return 0
}

// CallTime bounds a call that looks at the fleet.
const CallTime = 20 * time.Second

// EpochOf returns the epoch of a receipt's lease, which is the fourth number after the version byte
// (queue/FORMAT.md#receipt).
func EpochOf(receipt string) uint64 { return numberOf(receipt, 3) }

// LeaseOf returns the number of a receipt's lease under its epoch.
func LeaseOf(receipt string) uint64 { return numberOf(receipt, 5) }

func numberOf(receipt string, nth int) uint64 {
	raw, err := base64.RawURLEncoding.DecodeString(receipt)
	if err != nil || len(raw) < 1+6*8 {
		return 0
	}
	return binary.BigEndian.Uint64(raw[1+nth*8:])
}

// Receive waits some seconds for one message at this host. A lease of 0 keeps the group's lease.
func (h *Host) Receive(queue, group string, lease time.Duration) (*tierqv1.Message, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*CallTime)
	defer cancel()
	wait := uint32(4000)
	req := &tierqv1.ReceiveRequest{Queue: queue, Group: group, MaxMessages: 1, WaitMs: &wait}
	if lease > 0 {
		ms := uint64(lease.Milliseconds())
		req.LeaseMs = &ms
	}
	res, err := h.Stubs().Group.Receive(ctx, connect.NewRequest(req))
	if err != nil {
		return nil, err
	}
	if len(res.Msg.Messages) == 0 {
		return nil, ErrNotYet
	}
	return res.Msg.Messages[0], nil
}

// Settle settles one receipt at this host. The kind is ack, nack, release, reject or extend.
func (h *Host) Settle(kind, queue, group, receipt string) (*tierqv1.SettleResult, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*CallTime)
	defer cancel()
	g, receipts := h.Stubs().Group, []string{receipt}
	var res *connect.Response[tierqv1.SettleResponse]
	var err error
	switch kind {
	case "ack":
		res, err = g.Ack(ctx, connect.NewRequest(&tierqv1.AckRequest{Queue: queue, Group: group, Receipts: receipts}))
	case "nack":
		res, err = g.Nack(ctx, connect.NewRequest(&tierqv1.NackRequest{Queue: queue, Group: group, Receipts: receipts}))
	case "release":
		res, err = g.Release(ctx,
			connect.NewRequest(&tierqv1.ReleaseRequest{Queue: queue, Group: group, Receipts: receipts}))
	case "reject":
		res, err = g.Reject(ctx,
			connect.NewRequest(&tierqv1.RejectRequest{Queue: queue, Group: group, Receipts: receipts}))
	default:
		res, err = g.Extend(ctx,
			connect.NewRequest(&tierqv1.ExtendRequest{Queue: queue, Group: group, Receipts: receipts, LeaseMs: 60_000}))
	}
	if err != nil {
		return nil, err
	}
	if len(res.Msg.Results) != 1 {
		return nil, fmt.Errorf("%d results to one receipt", len(res.Msg.Results))
	}
	return res.Msg.Results[0], nil
}
