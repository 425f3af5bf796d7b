package api

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
)

// BenchmarkPublish measures the handlers alone, without a network and without Raft. A stream carries 64 requests.
func BenchmarkPublish(b *testing.B) {
	mux := http.NewServeMux()
	NewServer(Options{Backend: storingAll()}).Mount(mux)
	for _, batch := range []struct{ messages, bytes int }{{1, 256}, {256, 256}, {1, 1 << 20}} {
		m := publishOf("q", batch.bytes)
		m.Messages = slices.Repeat(m.Messages, batch.messages)
		data, err := proto.Marshal(m)
		require.NoError(b, err)
		run := func(name, procedure string, requests int) {
			body := bytes.Repeat(append(prefixOf(0, len(data)), data...), requests)
			b.Run(fmt.Sprintf("%s/%dx%d", name, batch.messages, batch.bytes), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					w, r := httptest.NewRecorder(), httptest.NewRequest("POST", procedure, bytes.NewReader(body))
					r.ProtoMajor = 2
					r.Header.Set("Content-Type", "application/grpc")
					mux.ServeHTTP(w, r)
					require.Equal(b, "0", w.Result().Trailer.Get("Grpc-Status"))
				}
			})
		}
		run("unary", tierqv1connect.QueueServicePublishProcedure, 1)
		run("stream", tierqv1connect.StreamServicePublishStreamProcedure, 64)
	}
}
