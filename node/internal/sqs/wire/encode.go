package wire

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strconv"
)

// Protocol is the form of an answer.
type Protocol uint8

const (
	// JSON is the protocol of today's SDKs.
	JSON Protocol = iota
	// Query has form parameters and XML answers.
	Query
	// QueryJSON is Query for a client that asks for JSON with the header Accept.
	QueryJSON
)

var contentTypes = [...]string{JSON: "application/x-amz-json-1.0", Query: "text/xml", QueryJSON: "application/json"}

// Reply writes the answer to one request.
type Reply struct {
	Protocol  Protocol
	RequestID string
}

// Answer writes the result of an action, which is nil for an action without output. The error is the connection's.
func (r Reply) Answer(w http.ResponseWriter, action string, result any) error {
	var body []byte
	switch {
	case r.Protocol == Query:
		body = xmlAnswer(action, result, r.RequestID)
	case r.Protocol == QueryJSON:
		body = marshal(queryJSONAnswer(action, result, r.RequestID))
	case result != nil:
		body = marshal(result)
	}
	return r.write(w, http.StatusOK, body)
}

// Refuse writes a fault.
func (r Reply) Refuse(w http.ResponseWriter, f *Fault) {
	var body []byte
	switch {
	case r.Protocol == JSON:
		w.Header().Set("X-Amzn-Query-Error", f.Code+";"+f.party())
		body = marshal(map[string]string{"__type": "com.amazonaws.sqs#" + f.Shape, "message": f.Message})
	case f.Kind == UnknownOperation:
		r.Protocol, body = Query, []byte("<UnknownOperationException/>\n")
	case r.Protocol == Query:
		body = xmlFault(queryErrorOf(f), r.RequestID)
	default:
		body = marshal(map[string]any{"Error": queryErrorOf(f), "RequestId": r.RequestID})
	}
	_ = r.write(w, f.Status, body) // A client that is gone needs no answer.
}

type queryError struct {
	Type, Code, Message string
	Detail              struct{} `json:"-"`
}

func queryErrorOf(f *Fault) queryError {
	e := queryError{Type: f.party(), Code: f.Code, Message: f.Message}
	if f.Kind == QueueDoesNotExist {
		e.Message = "The specified queue does not exist for this wsdl version."
	}
	return e
}

func (r Reply) write(w http.ResponseWriter, status int, body []byte) error {
	h := w.Header()
	h.Set("X-Amzn-Requestid", r.RequestID)
	h.Set("Content-Type", contentTypes[r.Protocol])
	h.Set("Content-Length", strconv.Itoa(len(body)))
	if r.Protocol != JSON { // A GET may change a queue, and a browser may show its answer.
		h.Set("Cache-Control", "no-store")
		h.Set("X-Content-Type-Options", "nosniff")
	}
	w.WriteHeader(status)
	_, err := w.Write(body)
	return err
}

func marshal(v any) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	mustEncode(e.Encode(v))
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

func mustEncode(err error) {
	if err != nil {
		panic("BUG: an answer cannot be encoded: " + err.Error())
	}
}
