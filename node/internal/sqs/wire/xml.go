package wire

import (
	"bytes"
	"encoding/base64"
	"encoding/xml"
	"strings"
)

const (
	prolog    = `<?xml version="1.0"?>`
	namespace = ` xmlns="http://queue.amazonaws.com/doc/2012-11-05/"`
)

func xmlAnswer(action string, result any, requestID string) []byte {
	b := bytes.NewBufferString(prolog + "<" + action + "Response" + namespace + ">")
	if result != nil {
		b.Write(element(action+"Result", result))
	}
	b.WriteString("<ResponseMetadata><RequestId>" + requestID + "</RequestId></ResponseMetadata>")
	b.WriteString("</" + action + "Response>")
	return b.Bytes()
}

func xmlFault(e queryError, requestID string) []byte {
	text := strings.Replace(string(element("Error", e)), "<Detail></Detail>", "<Detail/>", 1)
	return []byte(prolog + "<ErrorResponse" + namespace + ">" + text +
		"<RequestId>" + requestID + "</RequestId></ErrorResponse>")
}

// element spells an empty element and a quotation mark as AWS does, for clients that search the text.
func element(name string, v any) []byte {
	var b bytes.Buffer
	mustEncode(xml.NewEncoder(&b).EncodeElement(v, named(name)))
	if b.Len() == len("<></>")+2*len(name) {
		return []byte("<" + name + "/>")
	}
	return bytes.ReplaceAll(b.Bytes(), []byte("&#34;"), []byte("&quot;"))
}

func named(name string) xml.StartElement { return xml.StartElement{Name: xml.Name{Local: name}} }

// MarshalXML names the entries after the action, as in SendMessageBatchResultEntry.
func (b *Batch) MarshalXML(e *xml.Encoder, start xml.StartElement) error {
	mustEncode(e.EncodeToken(start))
	mustEncode(e.EncodeElement(b.Successful, named(start.Name.Local+"Entry")))
	mustEncode(e.EncodeElement(b.Failed, named("BatchResultErrorEntry")))
	return e.EncodeToken(start.End())
}

type namedAttribute struct {
	Name  string
	Value struct {
		StringValue Text   `xml:",omitempty"`
		BinaryValue string `xml:",omitempty"`
		DataType    Text
	}
}

func namedAttributeOf(name string, a Attribute) namedAttribute {
	n := namedAttribute{Name: name}
	n.Value.StringValue, n.Value.DataType = a.StringValue, a.DataType
	n.Value.BinaryValue = base64.StdEncoding.EncodeToString(a.BinaryValue)
	return n
}
