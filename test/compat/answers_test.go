package compat

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// varying are the fields whose values differ from run to run. Only their presence is compared.
var varying = []string{
	"receipt", "first_delivered", "home", "home_api", "epoch", "leader", "index", "data_copies", "in_flight",
	"ReceiptHandle", "ApproximateFirstReceiveTimestamp", "ageMs",
}

// ask runs a line of a script, and returns the rows of the answer. A line has the arguments of a command, or is
//
//	sqs ACTION JSON    a call of SQS
//	api METHOD JSON    a call of tierq.v1; a last word selects one field of the answer
//	quietly LINE       has no answer
//	until TEXT LINE    is repeated until its answer holds TEXT, and has no answer
//
// LARGE stands for 70,000 bytes.
func (p program) ask(t *testing.T, line string) (rows []any) {
	t.Helper()
	switch words := strings.Fields(strings.ReplaceAll(line, "LARGE", strings.Repeat("x", 70_000))); words[0] {
	case "quietly":
		p.ask(t, strings.Join(words[1:], " "))
	case "until":
		// The pauses grow, because a question can keep a partition from going cold.
		for began := time.Now(); ; <-time.After(time.Since(began)) {
			answer := fmt.Sprint(p.ask(t, strings.Join(words[2:], " ")))
			if strings.Contains(answer, words[1]) {
				break
			}
			require.Less(t, time.Since(began), time.Minute, "%s: %s", line, answer)
		}
	case "sqs":
		rows = decode(t, strings.ReplaceAll(p.sqs(t, words[1], words[2]), p.addr, "HOST"))
	case "api":
		rows = decode(t, p.call(t, words[1], words[2]))
		if len(words) > 3 {
			rows[0] = rows[0].(map[string]any)[words[3]]
		}
	default:
		rows = decode(t, p.run(t, words...))
	}
	if strings.HasPrefix(line, "delayed reschedule") {
		mask(rows, []string{"due"})
	}
	if p.restored {
		mask(rows, []string{"MessageId", "SequenceNumber"})
	}
	mask(rows, varying)
	return rows
}

// call returns the answer to a call of tierq.v1, such as FleetService/ListHosts. The call must succeed.
func (p program) call(t *testing.T, method, body string) string {
	t.Helper()
	url := "http://" + p.addr + "/tierq.v1." + method
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
	require.NoError(t, err)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Authorization", "Bearer "+p.token)
	return fetch(t, req, method+" "+body)
}

// fetch returns the body of a response, whose status must be 200.
func fetch(t *testing.T, req *http.Request, what string) string {
	t.Helper()
	req.Close = true
	res, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer res.Body.Close()
	answer, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, res.StatusCode, "%s\n%s", what, answer)
	return string(answer)
}

// mask hides the values of the named fields at any depth, and puts a hash in the place of a long text.
func mask(value any, names []string) {
	list, _ := value.([]any)
	for _, element := range list {
		mask(element, names)
	}
	object, _ := value.(map[string]any)
	for name, field := range object {
		if text, _ := field.(string); slices.Contains(names, name) {
			object[name] = "*"
		} else if len(text) > 1000 {
			object[name] = fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(text)))
		}
		mask(field, names)
	}
}

// decode returns the objects of a text that holds JSON objects, or lists of them.
func decode(t *testing.T, text string) (rows []any) {
	t.Helper()
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	for decoder.More() {
		var value any
		require.NoError(t, decoder.Decode(&value), text)
		if list, ok := value.([]any); ok {
			rows = append(rows, list...)
		} else {
			rows = append(rows, value)
		}
	}
	return rows
}

// dropNewFields removes from got, at any depth, the fields that want lacks in the same place.
func dropNewFields(got, want any) {
	switch got := got.(type) {
	case []any:
		old, _ := want.([]any)
		for i := range min(len(got), len(old)) {
			dropNewFields(got[i], old[i])
		}
	case map[string]any:
		old, _ := want.(map[string]any)
		maps.DeleteFunc(got, func(name string, _ any) bool {
			_, known := old[name]
			return !known
		})
		for name, value := range got {
			dropNewFields(value, old[name])
		}
	}
}
