package wire

import (
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"
)

// present shows the members of a request that are set.
func present(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for name, member := range v {
			v[name] = present(member)
			if m, isMap := member.(map[string]any); member == nil || member == "" || isMap && len(m) == 0 {
				delete(v, name)
			}
		}
	case []any:
		for _, item := range v {
			present(item)
		}
	}
	return v
}

func TestGoldenRequests(t *testing.T) {
	datadriven.RunTest(t, "testdata/requests.txt", func(t *testing.T, d *datadriven.TestData) string {
		r, err := DecodeForm("", []byte(strings.ReplaceAll(d.Input, "\n", "&")))
		if d.Cmd == "json" {
			r, err = DecodeJSON(d.CmdArgs[0].Key, []byte(d.Input))
		}
		if err != nil {
			return err.Error()
		}
		var members any
		require.NoError(t, json.Unmarshal(marshal(r), &members))
		return r.Action + " " + string(marshal(present(members)))
	})
}

var (
	attributes = Attributes{
		"s": {DataType: "String", StringValue: "a\"<\r"}, "b": {DataType: "Binary.gz", BinaryValue: []byte{0, 255}},
	}
	answers = map[string]any{
		"CreateQueue":                &QueueURL{URL: "http://q/0/a"},
		"ListQueues":                 &QueueList{URLs: []string{"u", "v"}, NextToken: "t"},
		"ListDeadLetterSourceQueues": &SourceList{URLs: []string{}},
		"GetQueueAttributes":         &QueueAttributes{Attributes: Pairs{"B": "2", "A": "1"}},
		"ListQueueTags":              &QueueTags{Tags: Tags{"k": ""}},
		"SendMessage":                &Done{MessageID: "m", MD5OfMessageBody: "x"},
		"DeleteMessageBatch": &Batch{
			Successful: []Done{{ID: "a"}}, Failed: []Failed{{ID: "b", SenderFault: true, Code: "C", Message: "M"}}},
		"ReceiveMessage": &Received{Messages: []Message{{
			ID: "m", ReceiptHandle: "h", MD5OfBody: "x", Body: "a&b", Attributes: Pairs{"SenderId": "1"},
			MessageAttributes: attributes, MD5OfMessageAttributes: attributes.MD5()}}},
		"ReceiveNothing":        &Received{},
		"StartMessageMoveTask":  &StartedTask{TaskHandle: "h"},
		"CancelMessageMoveTask": &CancelledTask{},
		"ListMessageMoveTasks":  &TaskList{Results: []Task{{Status: "RUNNING", SourceArn: "a"}}},
		"DeleteQueue":           nil,
		"NoQueue":               QueueDoesNotExist.With("The specified queue does not exist."),
		"NoAction":              UnknownOperation.With("The request names no action."),
		"NoLeader":              ServiceUnavailable.With("<later>"),
	}
)

func TestGoldenAnswers(t *testing.T) {
	datadriven.RunTest(t, "testdata/answers.txt", func(t *testing.T, d *datadriven.TestData) (out string) {
		answer, known := answers[d.Cmd]
		require.True(t, known)
		for _, protocol := range []Protocol{JSON, Query, QueryJSON} {
			w, reply := httptest.NewRecorder(), Reply{Protocol: protocol, RequestID: "R"}
			if fault, ok := answer.(*Fault); ok {
				reply.Refuse(w, fault)
			} else {
				require.NoError(t, reply.Answer(w, d.Cmd, answer))
			}
			require.Equal(t, "R", w.Header().Get("x-amzn-RequestId"))
			head := fmt.Sprintln(w.Code, w.Header().Get("Content-Type"), w.Header().Get("x-amzn-query-error"))
			out += strings.TrimSpace(strings.TrimSpace(head)+"\n"+w.Body.String()) + "\n"
		}
		return out
	})
}

// AWS has answered these checksums.
func TestMD5(t *testing.T) {
	require.Equal(t, "49f68a5c8493ec2c0bf489821c21fc3b", MD5([]byte("hi")))
	require.Empty(t, Attributes{}.MD5())
	text := func(value Text) Attribute { return Attribute{DataType: "String", StringValue: value} }
	for want, a := range map[string]Attributes{
		"235c5c510d26fb653d073faed50ae77c": {"timestamp": {DataType: "Number", StringValue: "1493147359900"}},
		"4c360f3fdafd970e05fae2f149d997f5": {"Help.Me": text("Me"), "Hello": text("There"), "General": text("Kenobi")},
		"8cbe4db156db8a94db8b801b7addb984": {"attr1": {DataType: "Binary",
			BinaryValue: []byte("traceparent\x1e00-774062d6c37081a5a0b9b5b88e30627c-2d2482211f6489da-01")}},
	} {
		require.Equal(t, want, a.MD5())
	}
	custom := "\x00\x00\x00\x01b\x00\x00\x00\x09Binary.gz\x02\x00\x00\x00\x02\x00\xff" +
		"\x00\x00\x00\x01s\x00\x00\x00\x06String\x01\x00\x00\x00\x04a\"<\r"
	require.Equal(t, MD5([]byte(custom)), attributes.MD5())
}

func TestBrokenTextStaysBroken(t *testing.T) {
	for quoted, valid := range map[string]bool{
		`\ud83d\ude00`: true, `\\ud800`: true, `\ufffd`: true, "\uFFFD": true, `\\\u0041`: true,
		`\ud800`: false, `\udc00\ud800`: false, `\ud800\n`: false, `a\ud800\ud800`: false,
		"\x80": false, "\\n\xc3\x28": false,
	} {
		r, err := DecodeJSON("", []byte(`{"MessageBody":"`+quoted+`"}`))
		require.NoError(t, err)
		require.Equal(t, valid, utf8.ValidString(string(r.MessageBody)), "%q", quoted)
	}
}

func TestValuesAreBounded(t *testing.T) {
	_, err := DecodeJSON("", []byte(`{"Entries":[`+strings.Repeat("{},", MaxValues)+`{}]}`))
	require.ErrorContains(t, err, "more than 4096 values")
	_, err = DecodeForm("", []byte(strings.Repeat("a=&", MaxValues)))
	require.ErrorContains(t, err, "more than 4096 values")
	_, err = DecodeJSON("", []byte(`{"MessageBody":"\"`+strings.Repeat("{},", MaxValues)+`"}`))
	require.NoError(t, err)
}

// requireSafeFault demands an error that both protocols can carry.
func requireSafeFault(t *testing.T, err error) {
	if err == nil {
		return
	}
	fault, ok := errors.AsType[*Fault](err)
	require.True(t, ok)
	require.Less(t, len(fault.Message), 2000)
	var back struct{ Error struct{ Message string } }
	require.NoError(t, xml.Unmarshal(xmlFault(queryErrorOf(fault), "R"), &back))
	require.Equal(t, fault.Message, back.Error.Message)
}

func FuzzDecodeJSON(f *testing.F) {
	f.Add(`{"Entries":[{"Id":"a","MessageBody":"\ud83d\ude00","MessageAttributes":{"b":{"BinaryValue":"AA=="}}}]}`)
	f.Add(`\ud800\u00`)
	f.Fuzz(func(t *testing.T, text string) {
		_, err := DecodeJSON("", []byte(text))
		requireSafeFault(t, err)
		var want string
		if quoted := `"` + text + `"`; json.Unmarshal([]byte(quoted), &want) == nil {
			r, err := DecodeJSON("", []byte(`{"MessageBody":`+quoted+`}`))
			require.NoError(t, err)
			if utf8.ValidString(string(r.MessageBody)) {
				require.Equal(t, want, string(r.MessageBody))
			} else {
				require.Contains(t, want, "\uFFFD")
			}
		}
	})
}

func FuzzDecodeForm(f *testing.F) {
	f.Add("Action=X", "XRequestEntry.1.MessageAttribute.2.Value.BinaryValue=AA%3D%3D&DelaySeconds=%00")
	f.Fuzz(func(t *testing.T, query, body string) {
		_, err := DecodeForm(query, []byte(body))
		requireSafeFault(t, err)
		r, err := DecodeForm("", []byte("MessageBody="+url.QueryEscape(body)))
		require.NoError(t, err)
		require.Equal(t, body, string(r.MessageBody))
	})
}
