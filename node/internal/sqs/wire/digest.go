package wire

import (
	"crypto/md5"
	"encoding/binary"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
)

// MD5 returns the checksum that SDKs compare with their own.
func MD5(data []byte) string {
	sum := md5.Sum(data)
	return hex.EncodeToString(sum[:])
}

// MD5 returns the checksum of the attributes, or "" if there are none.
func (a Attributes) MD5() string {
	if len(a) == 0 {
		return ""
	}
	var b []byte
	for _, name := range slices.Sorted(maps.Keys(a)) {
		one, transport := a[name], byte(1)
		if one.IsBinary() {
			transport = 2
		}
		b = appendSized(appendSized(b, name), one.DataType)
		b = appendSized(append(b, transport), one.Value())
	}
	return MD5(b)
}

func appendSized[T ~string | []byte](b []byte, field T) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(field))), field...)
}

// IsBinary reports whether the attribute's value is its BinaryValue.
func (a Attribute) IsBinary() bool { return strings.HasPrefix(string(a.DataType), "Binary") }

// Value returns the value that the attribute's type selects.
func (a Attribute) Value() []byte {
	if a.IsBinary() {
		return a.BinaryValue
	}
	return []byte(a.StringValue)
}
