package advice

import (
	"encoding/base64"
	"strconv"
	"strings"
)

// Hold returns the flags that select the hold on a key, or without a key the hold on the whole group. A key is any
// bytes that a producer has chosen, so it goes in base64 if it could steer a terminal, end the command, pass for a
// flag in Within, or change when a text is wrapped.
func Hold(key []byte) Flags {
	switch text := string(key); {
	case text == "":
		return Flags{"--whole-group"}
	case strconv.Quote(text) != `"`+text+`"`, strings.ContainsAny(text, "` "), text[0] == '-':
		return Flags{"--key-base64", base64.StdEncoding.EncodeToString(key)}
	default:
		return Flags{"--key", text}
	}
}
