// Package election starts the elections that need not wait for Raft's election timeout, and transfers leadership.
//
// A [CrashDetector] notices that a leader's process has ended, and lets its followers campaign at once. A
// [FirstElection] gives a new shard its first leader. A [LeaderTransfer] moves the leadership away before a host stops
// or a replica leaves. An [Observer] restarts the elections that stall because of a shorter log or an ignored message.
//
// Elections are started by a TimeoutNow message to the local replica. Raft allows an election at any time, so a mistake
// here costs a change of leader, and never data. The choice of the best leader is made in node/internal/assign.
//
// DESIGN.md has the rules and their reasons.
package election
