package api

import (
	"cmp"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tierq/tierq/node/internal/protosize"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// maxStringBytes bounds the strings of a request before a handler, which may be stricter, sees or quotes them.
const maxStringBytes = 255

// maxRoles bounds the roles that a request lists.
const maxRoles = 64

// listRule bounds a repeated field or map. cost is the memory of one element from its decoding to its result.
type listRule struct {
	count, cost int
	code        code.Code
}

// listRules has a rule for the name of each repeated field and map in any request.
var listRules = map[protoreflect.Name]listRule{
	"messages":  {queue.MaxBatchMessages, 512, code.BatchTooLarge},
	"headers":   {queue.MaxHeaders, 128, code.InvalidArgument},
	"receipts":  {maxSettle, 256, code.BatchTooLarge},
	"addresses": {maxDeadAddresses, 32, code.BatchTooLarge},
	"delays_ms": {queue.MaxDelays, 16, code.InvalidArgument},
	"labels":    {maxLabels, 128, code.InvalidArgument},
	"roles":     {maxRoles, 32, code.InvalidArgument},
	"grants":    {MaxGrants, 32, code.InvalidArgument},
	"states":    {maxQueryStates, 16, code.InvalidArgument},
	"clauses":   {tierqv1.MaxFilterClauses, 128, code.InvalidArgument},
	"text":      {tierqv1.MaxFilterClauses, 128, code.InvalidArgument},
	"terms":     {tierqv1.MaxFilterTerms, 128, code.InvalidArgument},
	"values":    {tierqv1.MaxFilterBytes, 32, code.InvalidArgument},
	"prefixes":  {tierqv1.MaxFilterBytes, 32, code.InvalidArgument},

	"held_queues": {maxHeldQueues, 128, code.InvalidArgument},
}

// ruleOf also bounds the pieces of a singular message, and a list that lacks a rule.
func ruleOf(f protoreflect.FieldDescriptor) listRule {
	return cmp.Or(listRules[f.Name()], listRule{maxSettle, 256, code.InvalidArgument})
}

func limitOf(f protoreflect.FieldDescriptor) protosize.Limit {
	rule := ruleOf(f)
	l := protosize.Limit{Count: rule.count, Cost: rule.cost}
	switch {
	case f.Kind() != protoreflect.StringKind:
	case f.Name() == "receipts": // A bad receipt has a result of its own, which does not quote the receipt.
	case isCutBySettle(f):
	case f.FullName() == "tierq.v1.OutMessage.body_text": // It has the limits of a body.
	case f.FullName() == "tierq.v1.ScheduleSpec.body_text":
		l.Bytes = queue.MaxScheduleBytes
	case f.ContainingMessage().Name() == "FilterTerm":
		l.Bytes = tierqv1.MaxFilterBytes
	case f.FullName() == "tierq.v1.Filter.text":
		l.Bytes = tierqv1.MaxFilterText
	case f.FullName() == "tierq.v1.Header.name":
		l.Bytes = queue.MaxHeaderBytes
	case f.ContainingMessage().Name() == "LabelsEntry":
		l.Bytes = maxLabelBytes
	default:
		l.Bytes = maxStringBytes
	}
	return l
}

// isCutBySettle recognizes the texts of a settle, which it shortens. A refusal would leave its messages leased.
func isCutBySettle(f protoreflect.FieldDescriptor) bool {
	return (f.Name() == "reason" || f.Name() == "detail" || f.Name() == "worker") &&
		f.ContainingMessage().Fields().ByName("receipts") != nil
}

// refuseExcess gives a field above its limit the code that its handler has for a smaller excess.
func refuseExcess(e *protosize.Excess) *code.Error {
	if e.Unit == "bytes" {
		c := longStringCode(e.Field)
		if c == code.InvalidArgument {
			return code.New(c, "%s: more than %d bytes: shorten it", e.Path, e.Limit)
		}
		return code.New(c, "%s: more than %d bytes: %s", e.Path, e.Limit, code.InvalidName.Info().Text)
	}
	c := ruleOf(e.Field).code
	if c == code.BatchTooLarge {
		return code.New(c, "%v: split it", e)
	}
	return code.New(c, "%v", e)
}

func longStringCode(f protoreflect.FieldDescriptor) code.Code {
	message := string(f.ContainingMessage().Name())
	switch message + "." + string(f.Name()) {
	case "CreateQueueRequest.name", "CreateGroupRequest.name", "SnapshotQueueRequest.name", "SaveShardRequest.queue",
		"Restore.name", "Tenant.name", "DeleteTenantRequest.name", "GroupConfig.dead_letter_queue",
		"EnsureQueueRequest.name", "EnsureGroupRequest.name":
		return code.InvalidName
	case "ListEventsRequest.queue", "ListGrowthsRequest.queue": // filters
		return code.InvalidArgument
	}
	switch name := f.Name(); {
	case name == "queue", name == "name" && strings.HasSuffix(message, "QueueRequest"):
		return code.UnknownQueue
	case name == "group", name == "name" && strings.HasSuffix(message, "GroupRequest"):
		return code.UnknownGroup
	}
	return code.InvalidArgument
}
