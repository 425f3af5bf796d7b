package api

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/internal/protosize"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

var unknownNumber = protowire.AppendVarint(protowire.AppendTag(nil, 99, protowire.VarintType), 1)

// A new call belongs here, in readingCalls or in tolerantCalls.
func TestEveryCallHasARuleForUnknownFields(t *testing.T) {
	strict := strings.Fields(`
		AbortRestore AcceptClock ActOnMessages BeginRestore CancelDelayed CancelRedrive ChangeFleetLayout ChangeLayout
		ConfigureGroup ConfigureQueue CreateJoinToken CreateToken DeleteGroup DeleteQueue DeleteSchedule DeleteTenant
		DrainHost FinishRestore GrowQueue HoldLetters ImportChunk MoveGroup MoveLeader PauseRepair PurgeDeadLetters
		PurgeMovedLetters PurgeQueue PutSchedule PutTenant Rebalance RebuildReplica RecoverPartition RedriveDeadLetters
		ReleaseReplica RemoveHost Replicate RescheduleDelayed ResetGroup ResumeGroup ResumeQueue ResumeSchedule
		RecordBackup RevokeToken RunSchedule SetStandby StartRedrive LiftHolds Preview
		StartMessageMove CountMessageMove CancelMessageMove CancelJob EnsureQueue EnsureGroup EnsureSchedule`)
	var all []string
	for procedure, m := range everyProcedure {
		name := string(m.Name())
		if !strings.HasPrefix(procedure, "/tierq.") {
			continue
		}
		all = append(all, name)
		drops := func(size protosize.Size, err error) bool { return assert.NoError(t, err) && size.Dropped != nil }
		s := proceduresOf(strings.TrimSuffix(procedure, name))[procedure].Shape
		assert.Equal(t, slices.Contains(strict, name), drops(s.JSON([]byte(`{"comment":1}`))), name)
		assert.Equal(t, slices.Contains(strict, name), drops(s.Binary(unknownNumber)), name)
		assert.Equal(t, !slices.Contains(readingCalls, name), drops(s.JSON([]byte(`{"validate_only":true}`))), name)
		assert.False(t, drops(s.JSON([]byte(`{"validate_only":null}`))), name)
		assert.False(t, isAct(procedure) && slices.Contains(readingCalls, name), name)
	}
	require.ElementsMatch(t, slices.Concat(strict, readingCalls, tolerantCalls), all)
}

// The server has no backend: none of these requests may reach one.
func TestAnUnknownNameThatMattersIsRefused(t *testing.T) {
	fleettest.Run(t, testAnUnknownNameThatMattersIsRefused)
}

func testAnUnknownNameThatMattersIsRefused(t *testing.T) {
	s := serve(t, Options{Messages: struct{ Messages }{}})
	const act, publish = "MessageService/ActOnMessages", "QueueService/Publish"
	var many strings.Builder
	for i := range 100 {
		fmt.Fprintf(&many, `"unheard%d":null,`, i)
	}
	for _, tc := range [][3]string{
		{act, `"act":"ACT_REMOVE","query":{"reason":"timeout"}`,
			`query: unknown field "reason": use only .*reasonPrefix`},
		{act, `"query":{` + many.String() + `"body":"x"}`, `query: unknown field "body"`},
		{act, `"query":{"text":"a","txt":"b"}`, `query: unknown field "txt"`},
		{act, `"query":{"states":["failed"]}`,
			`query.states\[0\]: unknown value "failed": use one of MESSAGE_STATE_READY`},
		{act, `"query":{"states":["unspecified"]}`, `unknown value "unspecified"`},
		{"AdminService/PurgeQueue", `"all":true,"group":"g"`, `unknown field "group"`},
		{"GroupService/CreateGroup", `"config":{"maxRetries":9}`, `config: unknown field "maxRetries"`},
		{"GroupService/CreateGroup", `"max_attempts":9`, `unknown field "max_attempts": use only .*config`},
		{"GroupService/CreateGroup", `"name":"g","start":{"address":9}`, `start.at: it is missing`},
		{"QueueService/CreateQueue", `"options":{"ordering":"fifo"}`, `options.ordering: unknown value "fifo"`},
		{publish, `"messages":[{"deliverAt":1}]`, `messages\[0\]: unknown field "deliverAt": use only .*dueUnixMs`},
		{publish, `"messages":[{}],"delayMs":1`, `unknown field "delayMs"`},
		{"GroupService/Receive", `"consumerGroup":"g"`, `unknown field "consumerGroup"`},
	} {
		assert.Regexp(t, "INVALID_ARGUMENT.*"+tc[2], curlJSON(t, s, tc[0], `{"queue":"q",`+tc[1]+`}`).Message)
	}
	query := &tierqv1.MessageQuery{}
	query.ProtoReflect().SetUnknown(unknownNumber)
	raw, err := proto.Marshal(&tierqv1.ActOnMessagesRequest{Queue: "q", Act: tierqv1.Act_ACT_REMOVE, Query: query})
	require.NoError(t, err)
	assert.Contains(t, curl(t, s, http.MethodPost, act, "application/proto", string(raw)).Message,
		"query: unknown field number 99")
}
