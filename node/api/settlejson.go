package api

import (
	"bytes"
	"encoding/json"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// decodeExtendJSON tells an explicit lease of 0, which ends now as in a receive, from an absent one. The field has no
// presence in protobuf, and its Go type is released.
func decodeExtendJSON(o protojson.UnmarshalOptions, data []byte, msg proto.Message) error {
	if err := o.Unmarshal(data, msg); err != nil {
		return err
	}
	switch m := msg.(type) {
	case *tierqv1.ExtendRequest:
		m.EndNow = m.EndNow || m.LeaseMs == 0 && leaseFieldsOf(data).onlyLease()
	case *tierqv1.ConsumeRequest:
		if s := m.GetSettle(); s.GetKind() == "extend" && s.LeaseMs == 0 && !s.EndNow {
			s.EndNow = leaseFieldsOf(data).Settle.onlyLease()
		}
	}
	return nil
}

// leaseFields has both spellings of an extend's fields. An absent field and null are nil.
type leaseFields struct {
	Lease       *json.RawMessage `json:"leaseMs"`
	LeaseSnake  *json.RawMessage `json:"lease_ms"`
	EndNow      *bool            `json:"endNow"`
	EndNowSnake *bool            `json:"end_now"`
	Settle      *leaseFields     `json:"settle"`
}

func leaseFieldsOf(data []byte) *leaseFields {
	var f leaseFields
	_ = json.Unmarshal(data, &f) // The text has been decoded before.
	return &f
}

// onlyLease is false for an encoder that writes every default, because that also writes end_now.
func (f *leaseFields) onlyLease() bool {
	return f != nil && (f.Lease != nil || f.LeaseSnake != nil) && f.EndNow == nil && f.EndNowSnake == nil
}

// decodeReasonJSON also takes a reason that is not Unicode. JavaScript's slice can leave half of a character.
func decodeReasonJSON(o protojson.UnmarshalOptions, data []byte, msg proto.Message) error {
	err := o.Unmarshal(data, msg)
	var raw struct{ Reason json.RawMessage }
	var reason string // The standard library replaces what is not Unicode.
	if err == nil || json.Unmarshal(data, &raw) != nil || json.Unmarshal(raw.Reason, &reason) != nil {
		return err
	}
	mended, _ := json.Marshal(shortReason(reason))
	if o.Unmarshal(bytes.Replace(data, raw.Reason, mended, 1), msg) != nil {
		return err
	}
	return nil
}
