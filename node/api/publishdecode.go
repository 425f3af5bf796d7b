package api

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// The fields that decodeBatch reads itself.
const (
	fieldMessages = 2 // of a PublishRequest

	fieldBody, fieldKey, fieldDedupID, fieldSeq = 1, 3, 6, 7 // of an OutMessage
)

// leastBatchBytes is the size from which decodeBatch is cheaper than the library.
const leastBatchBytes = 2 << 10

// decodeBatch decodes a PublishRequest as o.Unmarshal does. The library allocates each message and each body; here the
// messages share one array, and the bodies one copy of data. The library still decodes all that is not plain.
func decodeBatch(o proto.UnmarshalOptions, data []byte, msg proto.Message) error {
	n := countMessages(data)
	if n < 2 || len(data) < leastBatchBytes {
		return o.Unmarshal(data, msg)
	}
	messages, all := make([]*tierqv1.OutMessage, 0, n), make([]tierqv1.OutMessage, n)
	var others []byte
	for rest := bytes.Clone(data); len(rest) > 0; {
		number, wire, size := protowire.ConsumeField(rest)
		field := rest[:size]
		if rest = rest[size:]; number != fieldMessages || wire != protowire.BytesType {
			others = append(others, field...)
			continue
		}
		_, _, tag := protowire.ConsumeTag(field)
		value, _ := protowire.ConsumeBytes(field[tag:])
		m := &all[len(messages)]
		if messages = append(messages, m); !decodePlain(value, m) {
			if err := o.Unmarshal(value, m); err != nil {
				return err
			}
		}
	}
	err := o.Unmarshal(others, msg)
	msg.(*tierqv1.PublishRequest).Messages = messages
	return err
}

// countMessages returns 0 if data is not a row of whole fields.
func countMessages(data []byte) (n int) {
	for len(data) > 0 {
		number, wire, size := protowire.ConsumeField(data)
		if size < 0 {
			return 0
		}
		if data = data[size:]; number == fieldMessages && wire == protowire.BytesType {
			n++
		}
	}
	return n
}

// decodePlain reports whether data has nothing but a body, a key, a dedup id and a seq. m then refers to data.
func decodePlain(data []byte, m *tierqv1.OutMessage) bool {
	for len(data) > 0 {
		var into *[]byte
		switch protowire.Number(data[0] >> 3) {
		case fieldBody:
			into = &m.Body
		case fieldKey:
			into = &m.Key
		case fieldDedupID:
			into = &m.DedupId
		}
		size := -1
		if wire := protowire.Type(data[0] & 7); into != nil && wire == protowire.BytesType {
			*into, size = protowire.ConsumeBytes(data[1:])
			*into = slices.Clip(*into)
		} else if data[0]>>3 == fieldSeq && wire == protowire.VarintType {
			m.Seq, size = protowire.ConsumeVarint(data[1:])
		}
		if size < 0 {
			return false
		}
		data = data[1+size:]
	}
	return true
}
