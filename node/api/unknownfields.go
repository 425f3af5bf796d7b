package api

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tierq/tierq/node/internal/protosize"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// An unknown field may be a condition, a limit or a dry run, without which a call does more than was asked. So a call
// refuses all unknown fields and values, unless it is listed here.
var (
	// readingCalls ignore all of them.
	readingCalls = strings.Fields(`
		AwaitCheck Browse CheckStatus DescribeQueue ExplainGroup FindMessages FleetStatus GetHistory GetQueueStats
		GetSQSMessageID ListCatchUps ListConsumers ListDeadLetters ListDeadReasons ListDelayed ListEvents ListGroups
		ListGrowths ListHolds ListHosts ListMovedLetters ListQueues ListQueueStats ListRedrives ListSchedules
		ListTenants ListTokens LocateQueue LookupPublish Overview RestoreStatus SaveShard ShardDiff ShardDigest
		SnapshotQueue ListMessageMoves GetJob`)
	// tolerantCalls add something, or change only what they name. They refuse a name with one of the weightyWords, and
	// an option outside its object. Options and a start are as strict as in other calls.
	tolerantCalls = strings.Fields(`
		Publish PublishStream Receive Consume ClaimIdle Ack Nack Release Reject Extend CreateQueue CreateGroup
		PauseQueue PauseGroup PauseSchedule BeginCheck BenchPropose`)
)

// weightyWords are how people and other products name a time, a choice of messages, or a dry run.
var weightyWords = strings.Fields(`
	delay due schedul deliverat deliverafter deliverytime runat sendat processat notbefore visibleat visibility
	retryafter retryin backoff requeue expir timetolive retention deadletter dlq filter selector group partition
	dryrun validateonly`)

func guardOf(call protoreflect.MethodDescriptor) protosize.Guard {
	switch name := string(call.Name()); {
	case slices.Contains(readingCalls, name):
		return nil
	case !slices.Contains(tolerantCalls, name):
		return func(protoreflect.MessageDescriptor, string) bool { return true }
	}
	request := call.Input()
	misplaced := innerNames(request)
	return func(in protoreflect.MessageDescriptor, name string) bool {
		switch in.Name() {
		case request.Name(), "OutMessage", "Header", "ConsumeStart", "ConsumeSettle", "ConsumeWindow":
			return name != "" && (in == request && misplaced[name] || strings.HasPrefix(name, "ttl") ||
				slices.ContainsFunc(weightyWords, func(word string) bool { return strings.Contains(name, word) }))
		}
		return true
	}
}

// innerNames returns the fields of a request's options, as a shape.Guard gets names.
func innerNames(request protoreflect.MessageDescriptor) map[string]bool {
	names := map[string]bool{}
	for _, object := range []protoreflect.Name{"options", "config"} {
		if f := request.Fields().ByName(object); f != nil {
			for i := range f.Message().Fields().Len() {
				names[strings.ToLower(f.Message().Fields().Get(i).JSONName())] = true
			}
		}
	}
	delete(names, "version") // It is no option.
	return names
}

// refuseDropped keeps the code that a request without a queue has anyway.
func refuseDropped(msg proto.Message, d *protosize.Dropped) *code.Error {
	lacksQueue := false
	switch m := msg.(type) {
	case interface{ GetQueue() string }:
		lacksQueue = m.GetQueue() == ""
	case *tierqv1.DeleteQueueRequest:
		lacksQueue = m.GetName() == ""
	}
	if lacksQueue {
		return code.New(code.UnknownQueue, "queue: say which; %v", d)
	}
	return code.New(code.InvalidArgument, "%v", d)
}
