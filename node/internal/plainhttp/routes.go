package plainhttp

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/tierq/tierq/node/internal/admission"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
)

// route is what a path below /v1/queues/{queue}/ does.
type route struct {
	procedure  string
	parameters []string
	body       *admission.Procedure
	serve      handler
}

// handler writes the answer, or returns the failure to write.
type handler func(context.Context, *call, http.ResponseWriter) *failure

var routes = map[string]*route{
	"messages": {
		tierqv1connect.QueueServicePublishProcedure,
		[]string{"key", "delay", "ttl", "dedup_id", "due", "priority", headerParameter}, messageBody, publish,
	},
	"receive": {
		tierqv1connect.GroupServiceReceiveProcedure, []string{
			"group", "max", "wait", "lease", "consumer", "max_bytes", "partition", "min_index", "one_per_key",
			"max_per_key", "keep_turn", "count_expiry",
		}, noBody, receive,
	},
	"ack":  settleRoute(tierqv1connect.GroupServiceAckProcedure, ack, "live_lease", "patient", "late"),
	"nack": failureRoute(tierqv1connect.GroupServiceNackProcedure, nack, "delay", "reason", "worker"),
	"release": settleRoute(tierqv1connect.GroupServiceReleaseProcedure, release,
		"delay", "hold", "leaving", "partition", "unsent", "at_lease_end", "reason", "give_up_after", "worker"),
	"reject": failureRoute(tierqv1connect.GroupServiceRejectProcedure, reject, "reason", "worker"),
	"extend": settleRoute(tierqv1connect.GroupServiceExtendProcedure, extend, "lease"),
}

func settleRoute(procedure string, serve handler, own ...string) *route {
	parameters := slices.Concat([]string{"group", "receipt"}, own, []string{"across_homes"})
	return &route{procedure, parameters, receiptsBody, serve}
}

// failureRoute is a settleRoute whose body may have a detail.
func failureRoute(procedure string, serve handler, own ...string) *route {
	r := settleRoute(procedure, serve, own...)
	r.body = failureBody
	return r
}

func routeNames() string { return strings.Join(slices.Sorted(maps.Keys(routes)), ", ") }
