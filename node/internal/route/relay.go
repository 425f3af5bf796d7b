package route

import (
	"context"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
)

// Relay makes the streaming call that takes m at one host's peer API, and sends each answer on.
func Relay[Resp, Req any](ctx context.Context, r *Router, host uint64, m *Req, send func(*Resp) error) error {
	r.OnForward()
	client, base := r.Peer(host)
	url := base + procedures()[any(m).(proto.Message).ProtoReflect().Descriptor()]
	stream, err := connect.NewClient[Req, Resp](client, url).CallServerStream(ctx, connect.NewRequest(m))
	if err != nil {
		return failure(host, err)
	}
	defer stream.Close()
	for stream.Receive() {
		if err := send(stream.Msg()); err != nil {
			return err
		}
	}
	if err := stream.Err(); err != nil {
		return failure(host, err)
	}
	return nil
}
