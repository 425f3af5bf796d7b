package view

import (
	"bufio"
	"encoding/json"
	"time"
	"unicode/utf8"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/queue/client"
)

// jsonMessage is a received message as --output json prints it, one on each line. A body that is not valid UTF-8
// appears in body_base64 instead of body.
type jsonMessage struct {
	Address    uint64       `json:"address"`
	Receipt    string       `json:"receipt"`
	Attempt    uint32       `json:"attempt"`
	Published  string       `json:"published"`
	Key        []byte       `json:"key_base64,omitempty"`
	Headers    []jsonHeader `json:"headers,omitempty"`
	Body       *string      `json:"body,omitempty"`
	BodyBase64 []byte       `json:"body_base64,omitempty"`
	// FirstDelivered, LastFailure and Round are set only for a message that has been delivered before.
	FirstDelivered string `json:"first_delivered,omitempty"`
	LastFailure    string `json:"last_failure,omitempty"`
	Round          uint32 `json:"round,omitempty"`
	Partition      uint32 `json:"partition,omitempty"`
	// KeyText repeats the key as a string, if the key is valid UTF-8.
	KeyText  *string `json:"key,omitempty"`
	Priority uint8   `json:"priority,omitempty"`
	// ID is the job's id, which `tierq job` takes.
	ID string `json:"id"`
}

type jsonHeader struct {
	Name  string `json:"name"`
	Value []byte `json:"value_base64"`
	// Text repeats the header's value as a string, if the value is valid UTF-8.
	Text *string `json:"value,omitempty"`
}

func newJSONHeader(name string, value []byte) jsonHeader {
	text, _ := jsonBody(value)
	// The copy is never nil, so that an empty value is encoded as "" instead of null.
	return jsonHeader{name, append([]byte{}, value...), text}
}

// WriteDelivery writes one received message to out, as one line. format is "body" for the bare body, or "json". A
// terminal gets a body without its control characters. The caller flushes out.
func WriteDelivery(a *cli.App, out *bufio.Writer, format string, d *client.Delivery) error {
	if format == "body" {
		body := d.Body
		if a.OutIsTerminal {
			body = cli.PlainText(body)
		}
		if _, err := out.Write(body); err != nil {
			return err
		}
		return out.WriteByte('\n')
	}
	m := jsonMessage{
		Address: d.Address, Receipt: d.Receipt, Attempt: d.Attempt, Published: d.Published.UTC().Format(time.RFC3339Nano), Key: d.Key,
		ID: cli.JobID(d.Queue, d.Partition, d.Address),
	}
	for _, h := range d.Headers {
		m.Headers = append(m.Headers, newJSONHeader(h.Name, h.Value))
	}
	if len(d.Key) > 0 {
		m.KeyText, _ = jsonBody(d.Key)
	}
	m.Body, m.BodyBase64 = jsonBody(d.Body)
	m.LastFailure, m.Round, m.Partition, m.Priority = d.LastFailure, d.Round, d.Partition, d.Priority
	if !d.FirstDelivered.IsZero() && (d.Attempt > 1 || d.Round > 0) {
		m.FirstDelivered = d.FirstDelivered.UTC().Format(time.RFC3339Nano)
	}
	return json.NewEncoder(cli.JSONWriter(out)).Encode(m)
}

func jsonBody(b []byte) (*string, []byte) {
	if !utf8.Valid(b) {
		return nil, b
	}
	s := string(b)
	return &s, nil
}
