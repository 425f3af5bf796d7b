package wire

import (
	"encoding/xml"
	"maps"
	"slices"
)

// QueueURL answers CreateQueue and GetQueueUrl.
type QueueURL struct {
	URL string `json:"QueueUrl" xml:"QueueUrl"`
}

// QueueList answers ListQueues.
type QueueList struct {
	URLs      []string `json:"QueueUrls,omitempty" xml:"QueueUrl"`
	NextToken string   `json:",omitempty" xml:",omitempty"`
}

// SourceList answers ListDeadLetterSourceQueues.
type SourceList struct {
	URLs      []string `json:"queueUrls" xml:"QueueUrl"`
	NextToken string   `json:",omitempty" xml:",omitempty"`
}

// QueueAttributes answers GetQueueAttributes.
type QueueAttributes struct {
	Attributes Pairs `json:",omitempty" xml:"Attribute"`
}

// QueueTags answers ListQueueTags.
type QueueTags struct {
	Tags Tags `json:",omitempty" xml:"Tag"`
}

// Done answers SendMessage, or one entry of a batch that has succeeded.
type Done struct {
	ID                           string `json:"Id,omitempty" xml:"Id,omitempty"`
	MessageID                    string `json:"MessageId,omitempty" xml:"MessageId,omitempty"`
	MD5OfMessageBody             string `json:",omitempty" xml:",omitempty"`
	MD5OfMessageAttributes       string `json:",omitempty" xml:",omitempty"`
	MD5OfMessageSystemAttributes string `json:",omitempty" xml:",omitempty"`
	SequenceNumber               string `json:",omitempty" xml:",omitempty"`
}

// Failed is one entry of a batch that has failed.
type Failed struct {
	ID          string `json:"Id" xml:"Id"`
	SenderFault bool
	Code        string
	Message     string
}

// Batch answers the three actions on batches.
type Batch struct {
	Successful []Done   `json:",omitempty"`
	Failed     []Failed `json:",omitempty"`
}

// Add records the outcome of an entry. A nil fault is success.
func (b *Batch) Add(id string, done Done, fault *Fault) {
	if fault != nil {
		b.Failed = append(b.Failed, Failed{id, fault.BySender(), fault.Code, fault.Message})
		return
	}
	done.ID = id
	b.Successful = append(b.Successful, done)
}

// Received answers ReceiveMessage.
type Received struct {
	Messages []Message `json:",omitempty" xml:"Message"`
}

// Message is a received message.
type Message struct {
	ID                     string `json:"MessageId" xml:"MessageId"`
	ReceiptHandle          string
	MD5OfBody              string
	Body                   string
	Attributes             Pairs      `json:",omitempty" xml:"Attribute"`
	MD5OfMessageAttributes string     `json:",omitempty" xml:",omitempty"`
	MessageAttributes      Attributes `json:",omitempty" xml:"MessageAttribute"`
}

// StartedTask answers StartMessageMoveTask.
type StartedTask struct{ TaskHandle string }

// CancelledTask answers CancelMessageMoveTask.
type CancelledTask struct{ ApproximateNumberOfMessagesMoved uint64 }

// TaskList answers ListMessageMoveTasks.
type TaskList struct {
	Results []Task `xml:"ListMessageMoveTasksResultEntry"`
}

// Task is one move task.
type Task struct {
	TaskHandle                        string `json:",omitempty" xml:",omitempty"`
	Status                            string
	SourceArn                         string
	DestinationArn                    string `json:",omitempty" xml:",omitempty"`
	MaxNumberOfMessagesPerSecond      uint32 `json:",omitempty" xml:",omitempty"`
	ApproximateNumberOfMessagesMoved  uint64
	ApproximateNumberOfMessagesToMove uint64
	FailureReason                     string `json:",omitempty" xml:",omitempty"`
	StartedTimestamp                  uint64
}

// Pairs are the attributes of a queue, or the system attributes of a message.
type Pairs map[string]string

// Tags are the tags of a queue.
type Tags map[string]string

// MarshalXML writes one element for each pair.
func (p Pairs) MarshalXML(e *xml.Encoder, start xml.StartElement) error {
	return eachElement(e, start, p, func(name, value string) any { return pair{name, value} })
}

type pair struct{ Name, Value string }

// MarshalXML writes one element for each tag.
func (t Tags) MarshalXML(e *xml.Encoder, start xml.StartElement) error {
	return eachElement(e, start, t, func(key, value string) any { return struct{ Key, Value string }{key, value} })
}

// MarshalXML writes one element for each attribute.
func (a Attributes) MarshalXML(e *xml.Encoder, start xml.StartElement) error {
	return eachElement(e, start, a, func(name string, a Attribute) any { return namedAttributeOf(name, a) })
}

// eachElement writes a map by its sorted keys.
func eachElement[V any](e *xml.Encoder, start xml.StartElement, m map[string]V, element func(string, V) any) error {
	for _, key := range slices.Sorted(maps.Keys(m)) {
		if err := e.EncodeElement(element(key, m[key]), start); err != nil {
			return err
		}
	}
	return nil
}
