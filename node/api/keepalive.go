package api

import (
	"context"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// keepAliveEvery is below the time after which proxies cut a silent stream. They do not count pings of HTTP/2.
const keepAliveEvery = 20 * time.Second

// keepAlive pushes no messages in each period, until ctx ends or a send fails. A cut stream would cost its messages an
// attempt.
func keepAlive(ctx context.Context, send func(*tierqv1.ConsumeResponse) error) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(onGrid(keepAliveEvery)):
		}
		none := &tierqv1.ConsumeResponse_Messages{Messages: &tierqv1.ConsumeMessages{}}
		if send(&tierqv1.ConsumeResponse{Response: none}) != nil {
			return
		}
	}
}
