package plainhttp

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/tierq/tierq/node/internal/intake"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
)

// route is what a path below /v1/queues/{queue}/ does.
type route struct {
	procedure  string
	parameters []string
	body       *intake.Procedure
	// serve writes the answer, or returns the failure to write.
	serve func(context.Context, *call, http.ResponseWriter) *failure
}

var routes = map[string]*route{
	"messages": {
		tierqv1connect.QueueServicePublishProcedure,
		[]string{"key", "delay", "ttl", "dedup_id", "due", "priority", headerParameter}, messageBody, publish,
	},
	"receive": {
		tierqv1connect.GroupServiceReceiveProcedure, []string{"group", "max", "wait", "lease", "consumer"},
		noBody, receive,
	},
	"ack": {
		tierqv1connect.GroupServiceAckProcedure, []string{"group", "receipt"}, receiptsBody, ack,
	},
	"nack": {
		tierqv1connect.GroupServiceNackProcedure, []string{"group", "receipt", "delay", "reason"}, receiptsBody, nack,
	},
	"release": {
		tierqv1connect.GroupServiceReleaseProcedure, []string{"group", "receipt", "delay", "hold"},
		receiptsBody, release,
	},
	"reject": {
		tierqv1connect.GroupServiceRejectProcedure, []string{"group", "receipt", "reason"}, receiptsBody, reject,
	},
	"extend": {
		tierqv1connect.GroupServiceExtendProcedure, []string{"group", "receipt", "lease"}, receiptsBody, extend,
	},
}

func routeNames() string { return strings.Join(slices.Sorted(maps.Keys(routes)), ", ") }
