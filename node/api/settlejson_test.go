package api

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func TestOnlyAnExplicitLeaseOfZeroEndsNow(t *testing.T) {
	for fields, ends := range map[string]bool{
		`"receipts":[]`: false, `"leaseMs":null`: false, `"leaseMs":"5"`: false, `"leaseMs":"0","endNow":false`: false,
		`"leaseMs":0`: true, `"lease_ms":"0"`: true, `"endNow":true`: true,
	} {
		var o protojson.UnmarshalOptions
		call, streamed := &tierqv1.ExtendRequest{}, &tierqv1.ConsumeRequest{}
		require.NoError(t, decodeExtendJSON(o, []byte(`{`+fields+`}`), call))
		require.NoError(t, decodeExtendJSON(o, []byte(`{"settle":{"kind":"extend",`+fields+`}}`), streamed))
		require.Equal(t, []bool{ends, ends}, []bool{call.EndNow, streamed.GetSettle().EndNow}, fields)
	}
}

// Whatever the library decodes is decoded to the same request, but for end_now.
func FuzzSettleJSON(f *testing.F) {
	for _, seed := range []string{`{"leaseMs":0}`, `{"reason":"a\ud83d"}`, `{"reason":1}`, `{"settle":null}`, `[`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		o := protojson.UnmarshalOptions{DiscardUnknown: true}
		var nack, wantNack tierqv1.NackRequest
		if err := decodeReasonJSON(o, data, &nack); o.Unmarshal(data, &wantNack) == nil {
			require.True(t, err == nil && proto.Equal(&wantNack, &nack))
		}
		var extend, wantExtend tierqv1.ExtendRequest
		if err := decodeExtendJSON(o, data, &extend); o.Unmarshal(data, &wantExtend) == nil {
			wantExtend.EndNow = wantExtend.EndNow || extend.EndNow && extend.LeaseMs == 0
			require.True(t, err == nil && proto.Equal(&wantExtend, &extend))
		}
		_ = decodeExtendJSON(o, data, &tierqv1.ConsumeRequest{})
	})
}
