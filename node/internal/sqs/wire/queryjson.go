package wire

import (
	"maps"
	"slices"
)

// queryJSONAnswer has the frame of the XML answer. Attributes are lists, and "messages" is in lower case.
func queryJSONAnswer(action string, result any, requestID string) any {
	response := map[string]any{"ResponseMetadata": map[string]string{"RequestId": requestID}}
	switch r := result.(type) {
	case nil:
	case *QueueAttributes:
		response[action+"Result"] = map[string]any{"Attributes": listOf(r.Attributes)}
	case *Received:
		type listed struct {
			Message
			Attributes []pair
		}
		var messages []listed
		for _, m := range r.Messages {
			messages = append(messages, listed{m, listOf(m.Attributes)})
		}
		response[action+"Result"] = map[string]any{"messages": messages}
	default:
		response[action+"Result"] = result
	}
	return map[string]any{action + "Response": response}
}

func listOf(p Pairs) (list []pair) {
	for _, name := range slices.Sorted(maps.Keys(p)) {
		list = append(list, pair{name, p[name]})
	}
	return list
}
