package sqs

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"reflect"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/sqs/wire"
	"github.com/tierq/tierq/queue/code"
)

// serveRecorded serves an action, and an admin's action between its two records. All of those change something.
func (c *call) serveRecorded(ctx context.Context, a action) (any, error) {
	if a.roles != admin {
		return a.serve(c, ctx)
	}
	name, _ := c.subject()
	filed := api.WithSubject(ctx, api.Subject{Tenant: cmp.Or(api.TenantOf(ctx), catalog.DefaultTenant), Act: true})
	end, err := c.Trail.Begin(filed, "sqs:"+c.Action, name, c.outline())
	if err != nil {
		return nil, err
	}
	answer, err := a.serve(c, ctx)
	end(outcomeOf(err))
	return answer, err
}

// outline returns the parameters of admins' actions that the request has.
func (c *call) outline() map[string]any {
	all := map[string]any{
		"Attributes": c.Attributes, "Tags": c.Tags, "TagKeys": c.TagKeys, "Label": c.Label, "Actions": c.Actions,
		"AWSAccountIds": c.AWSAccountIDs, "DestinationArn": c.DestinationArn, "TaskHandle": c.TaskHandle,
		"MaxNumberOfMessagesPerSecond": c.MaxNumberOfMessagesPerSecond,
	}
	maps.DeleteFunc(all, func(_ string, value any) bool { return reflect.ValueOf(value).IsZero() })
	return all
}

// outcomeOf cannot take the effect from a failed step, because earlier steps of the action may be done.
func outcomeOf(err error) api.Outcome {
	outcome := api.OutcomeOf(err)
	if err != nil && !code.Is(err, code.NotPermitted) {
		outcome.Effect = code.EffectMaybe
	}
	if fault, own := errors.AsType[*wire.Fault](err); own {
		if outcome.Code = fault.Code; fault.Status < http.StatusInternalServerError && fault.Kind != wire.OverLimit {
			outcome.Effect = code.EffectNone
		}
	}
	return outcome
}

// recordRefusal names the caller only once the signature has proven who calls.
func (c *call) recordRefusal(refused code.Code) {
	var who api.Bearer
	var name string
	if c.caller.proven {
		who = c.caller.Bearer
		name, _ = c.subject()
	}
	subject := api.Subject{Tenant: who.Tenant, Act: actions[c.knownAction()].roles == admin}
	ctx := api.WithSubject(api.WithRights(c.http.Context(), who.Rights(c.http)), subject)
	c.Trail.Refused(ctx, "sqs:"+c.knownAction(), name, refused)
}
