package wire

import (
	"fmt"
	"strings"
	"unicode"
)

// Kind is one error of SQS. JSON names it by its Shape, and Query by its Code.
type Kind struct {
	Shape, Code string
	Status      int
}

const legacy = "AWS.SimpleQueueService."

func plain(name string, status int) Kind    { return Kind{name, name, status} }
func prefixed(name string, status int) Kind { return Kind{name, legacy + name, status} }

// The errors that the front answers.
var (
	QueueDoesNotExist        = Kind{"QueueDoesNotExist", legacy + "NonExistentQueue", 400}
	QueueNameExists          = Kind{"QueueNameExists", "QueueAlreadyExists", 400}
	InvalidParameterValue    = Kind{"InvalidParameterValueException", "InvalidParameterValue", 400}
	MissingParameter         = Kind{"MissingRequiredParameterException", "MissingParameter", 400}
	QueueDeletedRecently     = prefixed("QueueDeletedRecently", 400)
	PurgeQueueInProgress     = prefixed("PurgeQueueInProgress", 403)
	TooManyEntries           = prefixed("TooManyEntriesInBatchRequest", 400)
	EmptyBatchRequest        = prefixed("EmptyBatchRequest", 400)
	BatchEntryIDsNotDistinct = prefixed("BatchEntryIdsNotDistinct", 400)
	InvalidBatchEntryID      = prefixed("InvalidBatchEntryId", 400)
	BatchRequestTooLong      = prefixed("BatchRequestTooLong", 400)
	UnsupportedOperation     = prefixed("UnsupportedOperation", 400)
	OverLimit                = plain("OverLimit", 403)
	ReceiptHandleIsInvalid   = plain("ReceiptHandleIsInvalid", 404)
	InvalidAttributeName     = plain("InvalidAttributeName", 400)
	InvalidAttributeValue    = plain("InvalidAttributeValue", 400)
	InvalidMessageContents   = plain("InvalidMessageContents", 400)
	ResourceNotFound         = plain("ResourceNotFoundException", 404)
	RequestThrottled         = plain("RequestThrottled", 403)
	InvalidAddress           = plain("InvalidAddress", 404)
	InvalidAction            = plain("InvalidAction", 400)
	UnknownOperation         = plain("UnknownOperationException", 404)
	Serialization            = plain("SerializationException", 400)
	RequestTooLarge          = plain("RequestEntityTooLarge", 413)
	MissingToken             = plain("MissingAuthenticationToken", 403)
	InvalidClientTokenID     = plain("InvalidClientTokenId", 403)
	ExpiredToken             = plain("ExpiredToken", 403)
	SignatureDoesNotMatch    = plain("SignatureDoesNotMatch", 403)
	AccessDenied             = plain("AccessDenied", 403)
	InternalError            = plain("InternalError", 500)
	ServiceUnavailable       = plain("ServiceUnavailable", 503)
)

// Fault is the error of a request, or of one entry of a batch.
type Fault struct {
	Kind
	Message string
}

// With returns a fault of this kind. A caller's text among args must have passed Clip.
func (k Kind) With(format string, args ...any) *Fault { return &Fault{k, fmt.Sprintf(format, args...)} }

func (f *Fault) Error() string { return f.Code + ": " + f.Message }

// BySender reports whether the same request would fail again.
func (f *Fault) BySender() bool { return f.Status < 500 && f.Kind != RequestThrottled }

func (f *Fault) party() string {
	if f.Status >= 500 {
		return "Receiver"
	}
	return "Sender"
}

// InvalidValue refuses the value of a parameter.
func InvalidValue(parameter string, value any, reason string) *Fault {
	return InvalidParameterValue.With("Value %s for parameter %s is invalid. Reason: %s",
		Clip(fmt.Sprint(value)), parameter, reason)
}

// Missing refuses a request that lacks a parameter.
func Missing(parameter string) *Fault {
	return MissingParameter.With("The request must contain the parameter %s.", parameter)
}

// clipRunes is above the length of every name and id of SQS.
const clipRunes = 300

// Clip makes a caller's text short and printable, for the message of a fault.
func Clip[T ~string](text T) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return unicode.ReplacementChar
		}
		return r
	}, fmt.Sprintf("%.*s", clipRunes, text))
}
