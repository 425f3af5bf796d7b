package sqs

import (
	"context"
	"net/http"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/sqs/wire"
)

// action is one action of SQS. serve returns a pointer to the answer, or nil for an action without output.
type action struct {
	serve func(*call, context.Context) (any, error)
	// roles are those of the same work in tierq.v1. Any of them will do.
	roles api.Role
	// polls marks a long poll. queueless marks an action that Query refuses at the URL of a queue.
	polls, queueless bool
}

const (
	produce = api.RoleProduce
	consume = api.RoleConsume
	admin   = api.RoleAdmin
)

var actions = map[string]action{
	"SendMessage":      {serve: (*call).sendMessage, roles: produce},
	"SendMessageBatch": {serve: (*call).sendBatch, roles: produce},

	"ReceiveMessage":               {serve: (*call).receiveMessage, roles: consume, polls: true},
	"DeleteMessage":                {serve: (*call).deleteMessage, roles: consume},
	"DeleteMessageBatch":           {serve: (*call).deleteBatch, roles: consume},
	"ChangeMessageVisibility":      {serve: (*call).changeVisibility, roles: consume},
	"ChangeMessageVisibilityBatch": {serve: (*call).changeVisibilityBatch, roles: consume},

	"GetQueueUrl":                {serve: (*call).getQueueURL, roles: produce | consume},
	"GetQueueAttributes":         {serve: (*call).getAttributes, roles: produce | consume},
	"ListQueues":                 {serve: (*call).listQueues, roles: produce | consume, queueless: true},
	"ListQueueTags":              {serve: (*call).listTags, roles: produce | consume},
	"ListDeadLetterSourceQueues": {serve: (*call).listSources, roles: produce | consume},
	"ListMessageMoveTasks":       {serve: (*call).listTasks, roles: produce | consume},

	"CreateQueue":           {serve: (*call).createQueue, roles: admin, queueless: true},
	"DeleteQueue":           {serve: (*call).deleteQueue, roles: admin},
	"PurgeQueue":            {serve: (*call).purgeQueue, roles: admin},
	"SetQueueAttributes":    {serve: (*call).setAttributes, roles: admin},
	"TagQueue":              {serve: (*call).tagQueue, roles: admin},
	"UntagQueue":            {serve: (*call).untagQueue, roles: admin},
	"AddPermission":         {serve: (*call).addPermission, roles: admin},
	"RemovePermission":      {serve: (*call).removePermission, roles: admin},
	"StartMessageMoveTask":  {serve: (*call).startTask, roles: admin},
	"CancelMessageMoveTask": {serve: (*call).cancelTask, roles: admin},
}

func (c *call) action() (action, error) {
	a, known := actions[c.Action]
	switch method := c.http.Method; {
	case !known && c.caller.callsOtherService():
		return a, onlySQS()
	case c.Action == "":
		return a, wire.UnknownOperation.With("The request names no action.")
	case !known, a.queueless && c.claim != asJSON && queuePath.MatchString(c.http.URL.Path):
		return a, wire.InvalidAction.With("The action %s is not valid for this endpoint.", wire.Clip(c.Action))
	case method != http.MethodPost && (method != http.MethodGet || c.claim == asJSON):
		return a, wire.InvalidAction.With("The method %s is not valid for this endpoint: use POST.", wire.Clip(method))
	}
	return a, nil
}
