package code

import "fmt"

// Status is a status code of gRPC. It tells clients that know nothing of TierQ whether to repeat a call.
type Status uint8

// The statuses that hosts use. The numbers are those of gRPC.
const (
	invalidArgument    Status = 3
	deadlineExceeded   Status = 4
	notFound           Status = 5
	alreadyExists      Status = 6
	permissionDenied   Status = 7
	resourceExhausted  Status = 8
	failedPrecondition Status = 9
	internal           Status = 13
	unavailable        Status = 14
	unauthenticated    Status = 16
)

var statuses = map[Status]struct {
	name string
	http int
}{
	invalidArgument:    {"INVALID_ARGUMENT", 400},
	deadlineExceeded:   {"DEADLINE_EXCEEDED", 504},
	notFound:           {"NOT_FOUND", 404},
	alreadyExists:      {"ALREADY_EXISTS", 409},
	permissionDenied:   {"PERMISSION_DENIED", 403},
	resourceExhausted:  {"RESOURCE_EXHAUSTED", 429},
	failedPrecondition: {"FAILED_PRECONDITION", 400},
	internal:           {"INTERNAL", 500},
	unavailable:        {"UNAVAILABLE", 503},
	unauthenticated:    {"UNAUTHENTICATED", 401},
}

func (s Status) String() string {
	if known, ok := statuses[s]; ok {
		return known.name
	}
	return fmt.Sprintf("STATUS(%d)", uint8(s))
}

// HTTP returns the HTTP status that the Connect protocol has for s.
func (s Status) HTTP() int {
	if known, ok := statuses[s]; ok {
		return known.http
	}
	return statuses[internal].http
}

// Status returns the status of a call that fails with e. An unknown outcome is never UNAVAILABLE, because middleware
// repeats such calls by itself. Programs branch on statuses, so a released code keeps its status.
func (e *Error) Status() Status {
	if e.Effect == EffectMaybe && e.Code != Internal {
		return deadlineExceeded
	}
	switch e.Code {
	case UnknownQueue, UnknownGroup, UnknownPartition, UnknownMessage, UnknownHost, UnknownSchedule:
		return notFound
	case QueueExistsMismatch, GroupExistsMismatch:
		return alreadyExists
	case QueueFull, Backpressure, QuotaExceeded, RateLimited, StorageHighWatermark, LimitReached, ConsumerLimit,
		MaxWaitingPulls:
		return resourceExhausted
	case NotAuthenticated, AuthFailed, TokenExpired:
		return unauthenticated
	case NotPermitted:
		return permissionDenied
	case DeadlineExceeded:
		return deadlineExceeded
	case Internal:
		return internal
	}
	switch e.Code.Info().Class {
	case ClassTransient:
		return unavailable
	case ClassRenegotiate, ClassOperator, ClassNoop:
		return failedPrecondition
	}
	return invalidArgument
}
