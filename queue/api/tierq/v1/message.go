package tierqv1

import "strings"

// Word returns the state as the manual and the commands write it, such as "in-flight"; "" for no state.
func (s MessageState) Word() string {
	if s == MessageState_MESSAGE_STATE_UNSPECIFIED {
		return ""
	}
	return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(s.String(), "MESSAGE_STATE_")), "_", "-")
}

// IsAboutGroup says whether the query has a condition that needs a group.
func (q *MessageQuery) IsAboutGroup() bool {
	return len(q.GetStates()) > 0 || q.GetReasonPrefix() != "" || q.GetConsumer() != ""
}
