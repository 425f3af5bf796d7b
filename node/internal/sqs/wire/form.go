package wire

import (
	"cmp"
	"encoding/base64"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// maxDepth bounds the parts of a parameter's name. Deeper parameters are unknown, and so are ignored.
const maxDepth = 7

// DecodeForm reads the parameters of a Query request from its query string and its body. The error is a *Fault.
func DecodeForm(query string, body []byte) (*Request, error) {
	text := query + "&" + string(body)
	if strings.Count(text, "&") > MaxValues {
		return nil, tooManyValues()
	}
	values, err := url.ParseQuery(strings.ReplaceAll(text, ";", "%3B"))
	if err != nil {
		return nil, Serialization.With("The parameters are not form-urlencoded: write a %% as %%25.")
	}
	root := new(parameter)
	for name, list := range values {
		if strings.Count(name, ".") < maxDepth {
			root.add(name, list[0])
		}
	}
	var f form
	r := f.request(root)
	if f.fault != nil {
		return nil, f.fault
	}
	return r, nil
}

// parameter is a node in the tree that names such as Attribute.1.Name span. A nil parameter is an absent one.
type parameter struct {
	value *Text
	below map[string]*parameter
}

func (p *parameter) add(name, value string) {
	for part := range strings.SplitSeq(name, ".") {
		if p.below == nil {
			p.below = map[string]*parameter{}
		}
		if p.below[part] == nil {
			p.below[part] = new(parameter)
		}
		p = p.below[part]
	}
	p.value = new(Text(value))
}

func (p *parameter) at(name string) *parameter {
	if p == nil {
		return nil
	}
	return p.below[name]
}

func (p *parameter) optional(name string) *Text {
	if p = p.at(name); p == nil {
		return nil
	}
	return p.value
}

func (p *parameter) text(name string) string {
	if value := p.optional(name); value != nil {
		return string(*value)
	}
	return ""
}

// items returns NAME.1, NAME.2 and so on by their numbers. A single item may have no number.
func (p *parameter) items(name string) (items []*parameter) {
	if p = p.at(name); p == nil {
		return nil
	}
	numbers := slices.DeleteFunc(slices.Collect(maps.Keys(p.below)), func(part string) bool {
		return strings.Trim(part, "0123456789") != ""
	})
	slices.SortFunc(numbers, func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) })
	for _, number := range numbers {
		items = append(items, p.below[number])
	}
	if items == nil && (len(p.below) > 0 || p.value != nil && *p.value != "") { // "NAME=" is an empty list.
		items = append(items, p)
	}
	return items
}

func (p *parameter) list(name string) (list []string) {
	for _, item := range p.items(name) {
		if item.value != nil {
			list = append(list, string(*item.value))
		}
	}
	return list
}

func (p *parameter) pairs(name, key string) map[string]Text {
	pairs := map[string]Text{}
	for _, item := range p.items(name) {
		pairs[item.text(key)] = Text(item.text("Value"))
	}
	return pairs
}

// form builds a Request, and keeps the first fault.
type form struct{ fault *Fault }

func (f *form) request(p *parameter) *Request {
	r := &Request{
		Action: p.text("Action"), Entry: f.entry(p),

		QueueURL: p.text("QueueUrl"), QueueName: p.text("QueueName"), QueueNamePrefix: p.text("QueueNamePrefix"),
		NextToken: p.text("NextToken"), MaxResults: f.number(p, "MaxResults"),

		Attributes: p.pairs("Attribute", "Name"), Tags: p.pairs("Tag", "Key"), TagKeys: p.list("TagKey"),

		AttributeNames: p.list("AttributeName"), MessageAttributeNames: p.list("MessageAttributeName"),
		MessageSystemAttributeNames: p.list("MessageSystemAttributeName"),
		MaxNumberOfMessages:         f.number(p, "MaxNumberOfMessages"),
		WaitTimeSeconds:             f.number(p, "WaitTimeSeconds"),
		ReceiveRequestAttemptID:     p.optional("ReceiveRequestAttemptId"),

		Label: p.text("Label"), AWSAccountIDs: p.list("AWSAccountId"), Actions: p.list("ActionName"),

		SourceArn: p.text("SourceArn"), DestinationArn: p.text("DestinationArn"), TaskHandle: p.text("TaskHandle"),
		MaxNumberOfMessagesPerSecond: f.number(p, "MaxNumberOfMessagesPerSecond"),
	}
	for _, item := range p.items(r.Action + "RequestEntry") {
		r.Entries = append(r.Entries, f.entry(item))
	}
	return r
}

func (f *form) entry(p *parameter) Entry {
	return Entry{
		ID: p.text("Id"), MessageBody: Text(p.text("MessageBody")), DelaySeconds: f.number(p, "DelaySeconds"),
		MessageAttributes:       f.attributes(p, "MessageAttribute"),
		MessageSystemAttributes: f.attributes(p, "MessageSystemAttribute"),
		MessageDeduplicationID:  p.optional("MessageDeduplicationId"), MessageGroupID: p.optional("MessageGroupId"),
		ReceiptHandle: p.text("ReceiptHandle"), VisibilityTimeout: f.number(p, "VisibilityTimeout"),
	}
}

func (f *form) attributes(p *parameter, name string) Attributes {
	attributes := Attributes{}
	for _, item := range p.items(name) {
		value := item.at("Value")
		binary, err := base64.StdEncoding.DecodeString(value.text("BinaryValue"))
		if err != nil && f.fault == nil {
			f.fault = Serialization.With("The BinaryValue of the attribute %s is not base64.", Clip(item.text("Name")))
		}
		attributes[item.text("Name")] = Attribute{
			DataType: Text(value.text("DataType")), StringValue: Text(value.text("StringValue")), BinaryValue: binary,
		}
	}
	return attributes
}

func (f *form) number(p *parameter, name string) *Integer {
	text := p.optional(name)
	if text == nil {
		return nil
	}
	n, err := strconv.ParseInt(string(*text), 10, 64)
	if err != nil && f.fault == nil {
		f.fault = InvalidValue(name, *text, "Must be an integer.")
	}
	return new(Integer(n))
}
