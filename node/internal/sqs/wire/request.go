package wire

import "bytes"

const (
	// MaxBodyBytes bounds the body of a request. A message of 1 MiB takes up to 6 MiB with JSON's escapes.
	MaxBodyBytes = 8 << 20
	// MaxValues bounds the values of a request. The largest valid request has about 500.
	MaxValues = 4096
	// valueBytes is about the memory that one decoded value takes beside its text.
	valueBytes = 256
)

// Request has the input members of all actions. A pointer is nil if the member is absent.
type Request struct {
	// Action is empty if the request names none.
	Action string `json:"-"`
	// Entry holds the members of an action on one message.
	Entry
	Entries []Entry

	QueueURL        string `json:"QueueUrl"`
	QueueName       string
	QueueNamePrefix string
	NextToken       string
	MaxResults      *Integer

	Attributes map[string]Text
	Tags       map[string]Text // CreateQueue spells it "tags"
	TagKeys    []string

	AttributeNames              []string
	MessageSystemAttributeNames []string
	MessageAttributeNames       []string
	MaxNumberOfMessages         *Integer
	WaitTimeSeconds             *Integer
	ReceiveRequestAttemptID     *Text `json:"ReceiveRequestAttemptId"`

	Label         string
	AWSAccountIDs []string `json:"AWSAccountIds"`
	Actions       []string

	SourceArn                    string
	DestinationArn               string
	MaxNumberOfMessagesPerSecond *Integer
	TaskHandle                   string
}

// Entry is one message to send, delete or hide.
type Entry struct {
	ID string `json:"Id"`

	MessageBody             Text
	DelaySeconds            *Integer
	MessageAttributes       Attributes
	MessageSystemAttributes Attributes
	MessageDeduplicationID  *Text `json:"MessageDeduplicationId"`
	MessageGroupID          *Text `json:"MessageGroupId"`

	ReceiptHandle     string
	VisibilityTimeout *Integer
}

// Integer is a number of a request.
type Integer int64

// Text is a string that stays invalid UTF-8 if it was sent so, or with half of a surrogate pair.
type Text string

// Attributes are the attributes of a message, by name.
type Attributes map[string]Attribute

// Attribute has a BinaryValue if its DataType begins with "Binary", and otherwise a StringValue.
type Attribute struct {
	DataType    Text
	StringValue Text   `json:",omitempty"`
	BinaryValue []byte `json:",omitempty"`
}

// Cost estimates the memory that decoding a body takes beside a copy of the body.
func Cost(body []byte) int {
	values := bytes.Count(body, []byte(",")) + bytes.Count(body, []byte("&"))
	return len(body) + min(values, MaxValues)*valueBytes
}
