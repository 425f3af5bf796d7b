package api

import (
	"net/http"

	"github.com/tierq/tierq/queue/code"
)

// explainStatus adds a sentence to the refusals that Connect sends without a body. Their status stays.
func (s *Server) explainStatus(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(&bareRefusals{w, r, s.onRefusal}, r)
	})
}

type bareRefusals struct {
	http.ResponseWriter
	request   *http.Request
	onRefusal func(code.Code)
}

// Unwrap serves http.ResponseController.
func (w *bareRefusals) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Flush implements http.Flusher, which Connect needs for streams.
func (w *bareRefusals) Flush() {
	_ = http.NewResponseController(w.ResponseWriter).Flush() // The next write fails too.
}

func (w *bareRefusals) WriteHeader(status int) {
	var refusal *code.Error
	switch status {
	case http.StatusUnsupportedMediaType:
		refusal = wrongContentType(w.request)
	case http.StatusMethodNotAllowed:
		refusal = code.New(code.InvalidArgument, "method: use POST, as `curl -d` does")
	default:
		w.ResponseWriter.WriteHeader(status)
		return
	}
	w.onRefusal(refusal.Code)
	anyClient := &http.Request{URL: w.request.URL} // It gets JSON.
	Refuse(fixedStatus{w.ResponseWriter, status}, anyClient, refusal)
}

func wrongContentType(r *http.Request) *code.Error {
	fault := "this call does not take that type"
	switch r.Header.Get("Content-Type") {
	case "":
		fault = "missing"
	case "application/x-www-form-urlencoded":
		fault = "this call takes no form, which is the default of `curl -d`"
	}
	return code.New(code.InvalidArgument, "header Content-Type: %s: send `Content-Type: application/json`; "+
		"a stream takes application/connect+json, and gRPC application/grpc", fault)
}

// fixedStatus replaces the status of an answer.
type fixedStatus struct {
	http.ResponseWriter
	status int
}

func (w fixedStatus) WriteHeader(int) { w.ResponseWriter.WriteHeader(w.status) }
