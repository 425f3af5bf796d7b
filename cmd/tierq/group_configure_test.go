package main

import (
	"net/http"
	"os"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
)

func TestRepeatMendsAConfigureThatFailedHalfWay(t *testing.T) {
	fleettest.Run(t, testRepeatMendsAConfigureThatFailedHalfWay)
}

func testRepeatMendsAConfigureThatFailedHalfWay(t *testing.T) {
	f := openTokenFleet(t)
	f.ok("queue create q --partitions 2")
	f.ok("group create q g")
	token, err := os.ReadFile(f.path("operator"))
	require.NoError(t, err)
	web := &http.Client{Transport: &http.Transport{DialContext: network.DialHTTP, DisableKeepAlives: true}}
	admin := tierqv1connect.NewAdminServiceClient(web, "http://"+f.api)
	configure := func(partition *uint32, attempts uint32, version uint64) (*tierqv1.Group, error) {
		req := connect.NewRequest(&tierqv1.ConfigureGroupRequest{Queue: "q", Name: "g", Partition: partition,
			Config: &tierqv1.GroupConfig{MaxAttempts: attempts}, ExpectedVersion: version})
		req.Header().Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
		res, err := admin.ConfigureGroup(t.Context(), req)
		if err != nil {
			return nil, err
		}
		return res.Msg.Group, nil
	}
	first, second := new(uint32(0)), new(uint32(1))

	_, err = configure(first, 7, 1)
	require.NoError(t, err)
	_, err = configure(nil, 8, 1)
	require.ErrorContains(t, err, "outdated version", "another change on that version")
	g, err := configure(nil, 7, 1)
	require.NoError(t, err, "the same call again")
	require.EqualValues(t, 7, g.Partitions[1].Config.MaxAttempts)

	_, err = configure(first, 9, 2)
	require.NoError(t, err)
	_, err = configure(nil, 9, 1)
	require.ErrorContains(t, err, "outdated version", "another change came between")
	f.ok("group configure q g")
	f.ok("group configure q g --max-attempts 9")
	_, err = configure(second, 9, 3)
	require.NoError(t, err, "the command has changed partition 1, and only once")
}
