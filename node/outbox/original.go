package outbox

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tierq/tierq/queue"
)

// Headers in which a copy keeps what its dead-letter queue does not.
const (
	// HeaderDue is when the message is due, if it died before that time.
	HeaderDue = headerPrefix + "due-unix-ms"
	// HeaderTTL is the length of the message's life; 0 if it does not expire.
	HeaderTTL = headerPrefix + "ttl-ms"
	// HeaderPriority is the priority, unless that is 0. A queue with key order stores none.
	HeaderPriority = headerPrefix + "priority"
	// HeaderReplaced has the headers that the copy's own have replaced, as INDEX=NAME=VALUE&…, escaped as in a URL.
	HeaderReplaced = headerPrefix + "replaced"
)

func isOfLetter(h queue.Header) bool { return strings.HasPrefix(h.Name, headerPrefix) }

func isFirst(h queue.Header) bool { return h.Name == HeaderFirstID || h.Name == HeaderFirstPublished }

func valueOf(headers []queue.Header, name string) string {
	if i := slices.IndexFunc(headers, func(h queue.Header) bool { return h.Name == name }); i >= 0 {
		return string(headers[i].Value)
	}
	return ""
}

// Source names the queue in which a letter has last died; "" if the headers do not say.
func Source(headers []queue.Header) string { return valueOf(headers, HeaderQueue) }

// packReplaced returns the value of HeaderReplaced.
func packReplaced(headers []queue.Header) string {
	var entries []string
	for i, h := range headers {
		if isOfLetter(h) {
			name := url.QueryEscape(strings.TrimPrefix(h.Name, headerPrefix))
			entries = append(entries, fmt.Sprintf("%d=%s=%s", i, name, url.QueryEscape(string(h.Value))))
		}
	}
	return strings.Join(entries, "&")
}

// withReplaced puts replaced headers back. Any producer can write the value, so it stops at a malformed entry.
func withReplaced(headers []queue.Header, packed string) []queue.Header {
	size := headerBytes(headers)
	for entry := range strings.SplitSeq(packed, "&") {
		index, rest, _ := strings.Cut(entry, "=")
		name, value, _ := strings.Cut(rest, "=")
		i, badIndex := strconv.ParseUint(index, 10, 8)
		name, badName := url.QueryUnescape(headerPrefix + name)
		value, badValue := url.QueryUnescape(value)
		if size += len(name) + len(value); badIndex != nil || badName != nil || badValue != nil ||
			len(headers) >= queue.MaxHeaders || len(name) > queue.MaxHeaderBytes || size > queue.MaxLargeHeaderBytes ||
			!utf8.ValidString(name) {
			break
		}
		headers = slices.Insert(headers, min(int(i), len(headers)), queue.Header{Name: name, Value: []byte(value)})
	}
	return headers
}

// Original undoes Copy. The message is for a publish with Whole: its ExpiresAt is the length of its life, or 0 if the
// letter does not tell.
func Original(letter queue.Message) queue.Message {
	m := queue.Message{Key: letter.Key, Body: letter.Body, Priority: letter.Priority}
	number := func(name string) (uint64, bool) {
		n, err := strconv.ParseUint(valueOf(letter.Headers, name), 10, 48)
		return n, err == nil
	}
	if due, ok := number(HeaderDue); ok {
		m.VisibleAt = queue.Stamp(due)
	}
	if ttl, ok := number(HeaderTTL); ok {
		m.ExpiresAt = cmp.Or(queue.Stamp(ttl), queue.EndlessLife)
	}
	if priority, ok := number(HeaderPriority); ok && priority <= queue.MaxPriority {
		m.Priority = uint8(priority)
	}
	own := Hops(letter.Headers) > 0 // Copy adds its headers behind those of the message.
	for _, h := range letter.Headers {
		if own = own && !isOfLetter(h); own || !isOfLetter(h) && !isFirst(h) {
			m.Headers = append(m.Headers, h)
		}
	}
	m.Headers = withReplaced(m.Headers, valueOf(letter.Headers, HeaderReplaced))
	if OfSQS(m.Headers) { // SQS would count the age from the first publish, and remove the message.
		m.Headers = slices.DeleteFunc(m.Headers, isFirst)
	}
	return m
}

// OfSQS says whether headers are those of a message of SQS.
func OfSQS(headers []queue.Header) bool {
	return len(headers) > 0 && headers[0].Name == queue.SQSHeader
}
