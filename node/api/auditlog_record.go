package api

import (
	"encoding/json"
	"time"
)

// The kinds of a TrailRecord.
const (
	// TrailIntent is written before a call is served. An intent without an outcome means an unknown outcome.
	TrailIntent = "intent"
	// TrailOutcome is written after the call, and repeats the fields of the intent.
	TrailOutcome = "outcome"
	// TrailRefusal stands alone, for a caller that lacked a valid token or a right.
	TrailRefusal = "refusal"
)

// TrailRecord is the JSON body of a message in the trail of admin acts. The message also has the headers kind, call,
// tenant and queue, for filters; a header without a value is left out.
type TrailRecord struct {
	// ID is the same in an intent and its outcome.
	ID   string    `json:"id"`
	Kind string    `json:"kind"`
	Time time.Time `json:"time"`
	// Host took the call from Remote, which may be the address of a proxy.
	Host   uint64   `json:"host"`
	Remote string   `json:"remote,omitempty"`
	Caller Identity `json:"caller"`
	Tenant string   `json:"tenant,omitempty"`
	// Call is a method of tierq.v1, such as PurgeQueue, or an action of SQS, such as sqs:PurgeQueue.
	Call  string `json:"call"`
	Queue string `json:"queue,omitempty"`
	// Request is an object with the request's fields, without secrets and without the content of messages.
	Request json.RawMessage `json:"request,omitempty"`
	// Result has the numbers of the answer, such as a new token's id or a count of removed messages.
	Result json.RawMessage `json:"result,omitempty"`
	// Code is OK or the name of the error, and Effect is done, none or maybe. An intent has neither.
	Code   string `json:"code,omitempty"`
	Effect string `json:"effect,omitempty"`
	// Skipped counts the refusals before this one that have no record.
	Skipped uint64 `json:"skipped,omitempty"`
}

// Identity says who bears a token. The zero value is a caller without a valid token.
type Identity struct {
	// TokenID and TokenName are those of a token that the fleet has made.
	TokenID   uint64 `json:"token_id,omitempty"`
	TokenName string `json:"token_name,omitempty"`
	// Issuer and Subject are the claims iss and sub of a JWT.
	Issuer  string `json:"issuer,omitempty"`
	Subject string `json:"subject,omitempty"`
	// SubjectClaim is the claim that Subject comes from, if the JWT has no sub.
	SubjectClaim string `json:"subject_claim,omitempty"`
	// OperatorFile is true for the token of auth.operator_token_file.
	OperatorFile bool `json:"operator_file,omitempty"`
}
