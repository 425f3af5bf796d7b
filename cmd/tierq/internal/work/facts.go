package work

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
)

// maxHeadersBytes keeps a request's head below the 8 KiB that many servers allow.
const maxHeadersBytes = 4 << 10

// factsOf returns what a target is told of a job, by the names of HTTP headers. All values are printable ASCII.
func factsOf(d *client.Delivery) map[string]string {
	facts := map[string]string{
		"Tierq-Job-Id":              d.ID(),
		"Tierq-Job-Idempotency-Key": d.IdempotencyKey(),
		"Tierq-Job-Attempt":         fmt.Sprint(d.Attempt),
		"Tierq-Job-Key":             percentEncode(string(d.Key)),
		"Tierq-Job-Kind":            "",
	}
	if kind := d.Header(jobs.KindHeader); len(kind) <= jobs.MaxKindBytes {
		facts["Tierq-Job-Kind"] = percentEncode(kind)
	}
	headers := map[string]string{}
	for _, h := range d.Headers {
		headers[percentEncode(h.Name)] = percentEncode(d.Header(h.Name))
	}
	if text, _ := json.Marshal(headers); len(text) <= maxHeadersBytes { // A map of strings has no error.
		facts["Tierq-Job-Headers"] = string(text)
	} else {
		facts["Tierq-Job-Headers-Omitted"] = "true"
	}
	return facts
}

// percentEncode leaves a name such as mail:welcome as it is. It encodes "+", which some decoders read as a space.
func percentEncode(text string) string {
	var out strings.Builder
	for _, b := range []byte(text) {
		if b <= ' ' || b > '~' || b == '%' || b == '+' {
			fmt.Fprintf(&out, "%%%02X", b)
		} else {
			out.WriteByte(b)
		}
	}
	return out.String()
}
