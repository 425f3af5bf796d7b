package doctor

import (
	"fmt"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// The values of Partition.quorum_state.
const (
	stateHealthy = iota
	stateSoft
	stateReadOnly
	stateElecting
	stateQuarantined
)

var quorumNames = []string{"healthy", "soft", "read-only", "electing", "quarantined"}

// QuorumName returns the word for a partition's quorum state.
func QuorumName(state uint32) string {
	if state < uint32(len(quorumNames)) {
		return quorumNames[state]
	}
	return fmt.Sprintf("unknown(%d)", state)
}

func quorumProblem(state uint32) problem {
	switch state {
	case stateSoft:
		return quorumSoft
	case stateReadOnly:
		return quorumReadOnly
	case stateElecting:
		return quorumElecting
	case stateQuarantined:
		return quorumQuarantined
	}
	return quorumUnknown
}

// StandsStill reports whether a partition lacks a working leader or a sound replica, so that reads would wait.
func (e *Examination) StandsStill(p *tierqv1.Partition) bool {
	return !e.leads(p) || p.QuorumState == stateQuarantined
}
