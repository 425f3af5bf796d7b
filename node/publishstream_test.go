package node

import (
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/node/internal/openfiles"
	"github.com/tierq/tierq/node/internal/upgrade"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func upgradedStreams(d *Dev) int { return d.Nodes[0].upgrades.Open() + d.Nodes[1].upgrades.Open() }

// Limits, quotas and tokens hold alike on a connection of its own and over HTTP/2.
func TestBothCarriersKeepTheRules(t *testing.T) {
	d, ctx := steadyFleet(t, wantTokens(t))
	admin := &partitionFleet{T: t, d: d, ctx: inTenant(t, ctx, d.Nodes)}
	operator := patientClient
	operator.Token = operatorToken
	admin.c = admin.client(operator)
	h2 := &http.Transport{Protocols: new(http.Protocols)}
	h2.Protocols.SetUnencryptedHTTP2(true)
	for name, own := range map[string]*http.Client{"upgraded": nil, "http2": {Transport: h2}} {
		admin.queue(name, 4, &tierqv1.QueueOptions{MaxBodyBytes: 100, MaxMessages: 3})
		made, err := admin.c.CreateToken(ctx, &tierqv1.Token{Tenant: testTenant, Roles: []string{"produce"}})
		require.NoError(t, err)
		for _, n := range d.Nodes[:2] {
			known := func() bool { _, ok := n.access.Bearer(made.Token); return ok }
			require.Eventually(t, known, time.Minute, time.Millisecond)
		}
		refusals := make(chan *code.Error, 1)
		o := patientClient
		o.Token, o.HTTPClient, o.RetryCap = made.Token, own, 50*time.Millisecond
		o.OnPublishRefused = func(_ string, e *code.Error) {
			if e.Code == code.QueueFull {
				select {
				case refusals <- e:
				default:
				}
			}
		}
		c := admin.client(o)
		publish := func(partition uint32, bytes int) error {
			m := client.Message{Body: make([]byte, bytes)}
			_, err := c.PublishWith(ctx, name, client.PublishOptions{Partition: &partition}, m)
			return err
		}
		for i := range uint32(12) {
			require.NoError(t, publish(i%4, 1), name)
		}
		require.Equal(t, own == nil, upgradedStreams(d) > 0, name)
		admin.refused(publish(0, 101), code.TooLarge)

		overflow := make(chan error)
		go func() { overflow <- publish(1, 1) }()
		require.Contains(t, (<-refusals).Text, "3 of 3 messages", name)

		require.NoError(t, admin.c.RevokeToken(ctx, made.Id))
		require.ErrorContains(t, <-overflow, "AUTH_FAILED", name)
		require.Eventually(t, func() bool { return upgradedStreams(d) == 0 }, time.Minute, time.Millisecond)
	}
}

// The server forgets a connection that it has handed over, and the budget of open files must not.
func TestUpgradedConnectionIsCounted(t *testing.T) {
	var room atomic.Bool
	discard := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) })
	s := httptest.NewUnstartedServer(upgrade.NewFront(discard, room.Load))
	limitConns(s.Config, openfiles.Clients, zap.NewNop(), nil)
	s.Start()
	defer s.Close()
	ask := func() *http.Response {
		r, err := http.NewRequest(http.MethodGet, s.URL+tierqv1connect.StreamServicePublishStreamProcedure, nil)
		require.NoError(t, err)
		r.Header.Set("Connection", "Upgrade")
		r.Header.Set("Upgrade", tierqv1.PublishUpgrade)
		res, err := s.Client().Do(r)
		require.NoError(t, err)
		return res
	}
	none := func() bool { return processFiles.Usage().Clients == 0 }
	refused := ask()
	require.Equal(t, http.StatusServiceUnavailable, refused.StatusCode)
	require.NoError(t, refused.Body.Close())
	require.Eventually(t, none, time.Minute, time.Millisecond)

	room.Store(true)
	taken := ask()
	require.Equal(t, http.StatusSwitchingProtocols, taken.StatusCode)
	require.Equal(t, 1, processFiles.Usage().Clients)
	require.NoError(t, taken.Body.Close())
	require.Eventually(t, none, time.Minute, time.Millisecond)
}
