package api

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

func TestGrantsMatchNames(t *testing.T) { fleettest.Run(t, testGrantsMatchNames) }

func testGrantsMatchNames(t *testing.T) {
	g, err := ParseGrants([]string{"produce:orders", " consume:mail-* ", "admin:own", "produce:orders"})
	require.NoError(t, err)
	require.Equal(t, Grants("admin:own,consume:mail-*,produce:orders"), g)
	for name, want := range map[string]Role{
		"orders": RoleProduce, "mail-": RoleConsume, "mail-eu": RoleConsume,
		"own":     RoleProduce | RoleConsume | RoleAdmin,
		"orders2": 0, "Orders": 0, "mail": 0, "": 0, "*": 0, "own,consume:mail-*": 0,
	} {
		for _, role := range []Role{RoleProduce, RoleConsume, RoleAdmin, RoleOperator} {
			require.Equal(t, want&role != 0, g.Allow(role, name), "%d on %q", role, name)
		}
	}
	require.False(t, Grants("future:*").Show("q"))
	for _, bad := range []string{
		"", "q", "admin:", "operator:q", "admin:*q", "admin:**", "admin:t/q", "admin:q,admin:*",
	} {
		_, err := ParseGrants([]string{bad})
		require.Error(t, err, bad)
	}
	_, err = ParseGrants(slices.Repeat([]string{"admin:q"}, MaxGrants+1))
	require.ErrorContains(t, err, "at most 32")
}

func FuzzParseGrants(f *testing.F) {
	f.Add("consume:mail-*")
	f.Fuzz(func(t *testing.T, text string) {
		if g, err := ParseGrants([]string{text}); err == nil {
			require.Len(t, g.List(), 1)
			require.Contains(t, []Role{RoleProduce, RoleConsume, grantedRole("admin")}, g.Roles())
		}
	})
}

func TestGrantsRefuseAnUnknownCall(t *testing.T) {
	ctx, s := WithRights(t.Context(), Rights{Roles: RoleAdmin, Grants: "admin:*"}), new(Server)
	require.True(t, code.Is(s.permit(ctx, &tierqv1.PurgeQueueRequest{Queue: "q"}), code.NotPermitted), "no role")
	require.True(t, code.Is(s.checkGrants(ctx, RoleAdmin, &tierqv1.MoveLeaderRequest{}), code.NotPermitted), "no queue")
}

func everyProcedure(yield func(string, protoreflect.MethodDescriptor) bool) {
	for f := range protoregistry.GlobalFiles.RangeFiles {
		for i := 0; i < f.Services().Len() && f.Package() == "tierq.v1"; i++ {
			for s, j := f.Services().Get(i), 0; j < s.Methods().Len(); j++ {
				if m := s.Methods().Get(j); !yield("/"+string(s.FullName())+"/"+string(m.Name()), m) {
					return
				}
			}
		}
	}
}

// textFields names the fields of text in a message and its parts.
func textFields(m protoreflect.MessageDescriptor) (names []string) {
	for i := range m.Fields().Len() {
		switch f := m.Fields().Get(i); {
		case contentFields[f.FullName()]:
		case f.Kind() == protoreflect.StringKind:
			names = append(names, string(m.Name())+"."+string(f.Name()))
		case f.Message() != nil:
			names = append(names, textFields(f.Message())...)
		}
	}
	return names
}

// A new field that names a second queue needs a check in checkGrants.
func TestEveryQueueInARequestIsChecked(t *testing.T) {
	for procedure, m := range everyProcedure {
		checked := []string{
			string(m.Input().Name()) + ".queue", "ConsumeStart.queue",
			"GroupConfig.dead_letter_queue", "LetterSelection.dead_letter_queue", "MessageMoveSpec.to_queue",
			"LetterSelection.former_queue",
		}
		for _, field := range textFields(m.Input()) {
			if needed[procedure] != 0 && strings.Contains(field, "queue") {
				require.Contains(t, checked, field, procedure)
			}
		}
	}
}

// A new call of an admin or operator belongs here or in onlyReads.
func TestEveryAdminCallReadsOrChanges(t *testing.T) {
	changing := strings.Fields(`
		AbortRestore AcceptClock ActOnMessages BeginCheck BeginRestore BenchPropose CancelDelayed CancelRedrive
		ChangeFleetLayout ChangeLayout ConfigureGroup ConfigureQueue CreateGroup CreateJoinToken CreateQueue
		CreateToken DeleteGroup DeleteQueue DeleteSchedule DeleteTenant DrainHost FinishRestore GrowQueue
		ImportChunk LiftHolds MoveGroup MoveLeader PauseGroup PauseQueue PauseRepair PauseSchedule PurgeDeadLetters
		PurgeMovedLetters PurgeQueue PutSchedule PutTenant Rebalance RebuildReplica RecoverPartition
		RedriveDeadLetters ReleaseReplica RemoveHost Replicate RescheduleDelayed ResetGroup ResumeGroup ResumeQueue
		RecordBackup ResumeSchedule RevokeToken RunSchedule SetStandby StartRedrive StartMessageMove CancelMessageMove
		CancelJob`)
	var recorded []string
	for procedure, m := range everyProcedure {
		if !isAct(procedure) {
			continue
		}
		recorded = append(recorded, string(m.Name()))
		require.False(t, m.IsStreamingClient() || m.IsStreamingServer(), "only unary calls are recorded")
		for _, field := range textFields(m.Input()) {
			require.NotRegexp(t, `\..*(token|secret|password|body)`, field, "add the field to contentFields")
		}
	}
	require.ElementsMatch(t, changing, recorded)
}
