//go:build linux && clients

package clients

import (
	"bytes"
	"crypto/md5"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func text(dataType, value string) attribute {
	return attribute{DataType: dataType, StringValue: &value}
}

func blob(dataType string, value ...byte) attribute {
	return attribute{DataType: dataType, BinaryValue: value}
}

// tenMixed has as many attributes as a message may have. Their order by bytes differs from that by letters.
var tenMixed = attributes{
	"zebra": text("String", "<&>\"' ä 😀"), "Zebra": text("String.json", `{"a": 1}`), "m": blob("Binary", 0xff),
	"foo.one": text("String", "a+b c%20"), "foo.two": blob("Binary", 0, 1, 2), "food": text("Number.int", "7"),
	"10": blob("Binary.png", 0x89, 'P'), "9": text("String", "line\r\nbreak"), "_": text("String", " "),
	"a-b_c": text("Number", "-1.5"),
}

var attributeSets = []attributes{
	nil,
	{"one": text("String", "value")},
	{"one": text("Number", "42")},
	{"one": blob("Binary", 0)},
	{"one": blob("Binary", 0xff, 0, 0xfe)},
	{"one": blob("Binary", bytes.Repeat([]byte{0, 0xff, 0x80, '\r'}, 250)...)},
	{"long": text("Number.java.lang.Long", "9223372036854775807"), "packed": blob("Binary.gz", 0x1f, 0x8b, 0)},
	tenMixed,
}

func digest(data []byte) string { return fmt.Sprintf("%x", md5.Sum(data)) }

// digestOf follows AWS's guide. These SDKs check only the digest of the body; those for Java and .NET check this too.
func digestOf(all attributes) string {
	if len(all) == 0 {
		return ""
	}
	var data []byte
	add := func(part []byte) { data = append(binary.BigEndian.AppendUint32(data, uint32(len(part))), part...) }
	for _, name := range slices.Sorted(maps.Keys(all)) {
		a := all[name]
		add([]byte(name))
		add([]byte(a.DataType))
		if a.StringValue != nil {
			data = append(data, 1)
			add([]byte(*a.StringValue))
		} else {
			data = append(data, 2)
			add(a.BinaryValue)
		}
	}
	return digest(data)
}

func entryOf(body string, a attributes) fields {
	entry := fields{"MessageBody": body}
	if a != nil {
		entry["MessageAttributes"] = a
	}
	return entry
}

func requireAttributes(t *testing.T, want attributes, m message) {
	t.Helper()
	require.Len(t, m.MessageAttributes, len(want))
	for name, a := range want {
		require.Equal(t, a, m.MessageAttributes[name], name)
	}
	require.Equal(t, digestOf(want), m.MD5OfMessageAttributes)
}

func testAttributes(t *testing.T, s sdk) {
	q := s.create("attributes", nil)
	bodyOf := func(set int) string { return strconv.Itoa(set) + " \t\r\n<&amp;>\"' +%2B ä 😀 \uFFFD " }
	sets := map[string]int{} // by MessageId
	note := func(set int, r sent) {
		require.Equal(t, digest([]byte(bodyOf(set))), r.MD5OfMessageBody)
		require.Equal(t, digestOf(attributeSets[set]), r.MD5OfMessageAttributes, "set %d", set)
		sets[r.MessageID] = set
	}
	var entries []fields
	for set, a := range attributeSets {
		entry := entryOf(bodyOf(set), a)
		note(set, q.do("SendMessage", entry).sent)
		entry["Id"] = strconv.Itoa(set)
		entries = append(entries, entry)
	}
	for _, r := range q.do("SendMessageBatch", fields{"Entries": entries}).Successful {
		set, err := strconv.Atoi(r.ID)
		require.NoError(t, err)
		note(set, r)
	}
	require.Len(t, sets, 2*len(attributeSets))
	for _, m := range q.receive(len(sets), fields{"MessageAttributeNames": []string{"All"}}) {
		require.Contains(t, sets, m.MessageID)
		require.Equal(t, bodyOf(sets[m.MessageID]), m.Body)
		require.Equal(t, digest([]byte(m.Body)), m.MD5OfBody)
		requireAttributes(t, attributeSets[sets[m.MessageID]], m)
		delete(sets, m.MessageID)
	}
	testAttributeNames(t, q)
}

// The digest of a received message covers only the attributes that the receive has asked for.
func testAttributeNames(t *testing.T, q queue) {
	q.do("SendMessage", entryOf("ten", tenMixed))
	for _, c := range []struct{ ask, want []string }{
		{[]string{".*"}, slices.Collect(maps.Keys(tenMixed))},
		{[]string{"foo.*"}, []string{"foo.one", "foo.two", "food"}},
		{[]string{"m", "Zebra", "absent"}, []string{"m", "Zebra"}},
		{[]string{"absent"}, nil},
		{nil, nil},
	} {
		input, want := fields{}, attributes{}
		if c.ask != nil {
			input["MessageAttributeNames"] = c.ask
		}
		for _, name := range c.want {
			want[name] = tenMixed[name]
		}
		m := q.receive(1, input)[0]
		requireAttributes(t, want, m)
		q.free(m)
	}
}
