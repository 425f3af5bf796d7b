package client

import (
	"context"
	"slices"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// FindMessages returns one page of the stored messages that match a query. A page may be empty: go on from
// NextPartition and NextAddress unless that address is 0.
func (c *Client) FindMessages(ctx context.Context,
	req *tierqv1.FindMessagesRequest) (*tierqv1.FindMessagesResponse, error) {
	stub := func(a *apis) method[tierqv1.FindMessagesRequest, tierqv1.FindMessagesResponse] {
		return a.message().FindMessages
	}
	h := read(route{})
	h.wait = searchWait
	res, err := call(ctx, c, h, stub, req)
	if err == nil && req.GetUnmatched() { // An older host ignores the field, and keeps no such messages.
		res.Messages = slices.DeleteFunc(res.Messages, func(m *tierqv1.FoundMessage) bool {
			return !m.GetMessage().GetUnmatched()
		})
	}
	return res, orOlderHost(err, "search")
}

// ActOnMessages retries, removes or buries messages in one group. It may end before all are done: go on from
// NextPartition, NextAddress and ToAddress unless NextAddress is 0. After any error the call may be repeated. The
// counts miss what a try without an answer has changed.
func (c *Client) ActOnMessages(ctx context.Context,
	req *tierqv1.ActOnMessagesRequest) (*tierqv1.ActOnMessagesResponse, error) {
	stub := func(a *apis) method[tierqv1.ActOnMessagesRequest, tierqv1.ActOnMessagesResponse] {
		return a.message().ActOnMessages
	}
	h := how{mutates: !req.GetDryRun(), idempotent: true, wait: searchWait}
	res, err := call(ctx, c, h, stub, req)
	return res, orOlderHost(err, "bulk actions on messages")
}
