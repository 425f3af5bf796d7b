//go:build linux && integration

package fault

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/sqsuser"
)

const (
	// userPace is the least time between the starts of two publishes, and the pause after a failed receive.
	userPace = 250 * time.Millisecond
	// longPoll is the wait of a receive. No user has a shorter timeout of its own, so only the fleet or the balancer
	// can free a user from a sick host.
	longPoll    = 20 * time.Second
	userTimeout = longPoll + 10*time.Second
)

// userKind is one way to use a queue.
type userKind struct {
	name string
	// start starts one sequential producer and one consumer.
	start func(*grayQueue)
}

// goUsers publish and consume with the Go client, which knows all full hosts.
func goUsers(f *rig.Fleet) userKind {
	return userKind{"go", func(q *grayQueue) {
		c := f.Client(client.Options{})
		q.produce(func(ctx context.Context, key string, body []byte) client.Published {
			results, err := c.Publish(ctx, q.name, client.Message{Key: []byte(key), Body: body})
			if len(results) == 0 {
				return client.Published{Err: failureOf(err)}
			}
			return results[0]
		})
		q.stopConsumer = account.Consume(f, q.account, q.name, rig.SQSGroup, 1, nil)
	}}
}

// plainUsers use plain HTTP behind a balancer that sends each request to the next host.
func plainUsers(f *rig.Fleet) userKind {
	transport := newHTTP2Transport()
	f.T.Cleanup(transport.CloseIdleConnections)
	addr := startBalancer(f, "haproxy.cfg", transport)
	return userKind{"http", func(q *grayQueue) {
		c := plainCaller{&http.Client{Transport: transport}, "http://" + addr + "/v1/queues/" + q.name}
		q.produce(func(ctx context.Context, key string, body []byte) client.Published {
			var at plainMessage
			err := c.call(ctx, "/messages?key="+key, body, &at)
			return client.Published{Partition: at.Partition, Address: at.Address, Err: failureOf(err)}
		})
		q.consume(func(ctx context.Context) error { return c.receiveAndAck(ctx, q.account) })
	}}
}

// plainCaller calls plain HTTP for one queue.
type plainCaller struct {
	http *http.Client
	base string
}

// plainMessage is a received message. The answer to a publish has its partition and address.
type plainMessage struct {
	Receipt, Body      string
	Partition, Attempt uint32
	Address            uint64 `json:",string"`
	LeaseMs            int64  `json:"lease_ms"`
}

func (c plainCaller) receiveAndAck(ctx context.Context, a *account.Account) error {
	var got struct{ Messages []plainMessage }
	asked := time.Now()
	if err := c.call(ctx, fmt.Sprint("/receive?max=10&wait=", longPoll), nil, &got); err != nil {
		return err
	}
	turns := make([]account.Turn, len(got.Messages))
	for i, m := range got.Messages {
		turns[i] = a.Received(&client.Delivery{Body: []byte(m.Body), Partition: m.Partition, Address: m.Address,
			Attempt: m.Attempt, Receipt: m.Receipt, Lease: time.Duration(m.LeaseMs) * time.Millisecond}, asked)
	}
	var acks sync.WaitGroup // One ack after the other could not catch up with the producer on a busy machine.
	for i, m := range got.Messages {
		a.Settling(turns[i])
		acks.Go(func() {
			err := c.call(ctx, "/ack?receipt="+url.QueryEscape(m.Receipt), nil, &struct{}{})
			a.Settled(turns[i], account.Acked, failureOf(err))
		})
	}
	acks.Wait()
	return nil
}

// call makes one request. The error is a *code.Error if the host says that nothing has changed.
func (c plainCaller) call(ctx context.Context, path string, body []byte, out any) error {
	// A body that cannot be read again keeps the transport from repeating the request.
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.base+path, io.NopCloser(bytes.NewReader(body)))
	if err != nil {
		return err
	}
	res, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	answer, err := io.ReadAll(res.Body)
	if err != nil {
		return err
	}
	if res.StatusCode == http.StatusOK {
		return json.Unmarshal(answer, out)
	}
	var failure struct {
		Code         code.Code
		Text, Effect string
	}
	if json.Unmarshal(answer, &failure) == nil && failure.Effect == "none" {
		return &code.Error{Code: failure.Code, Effect: code.EffectNone, Text: failure.Text}
	}
	return fmt.Errorf("%s: %s", res.Status, answer)
}

// sqsUsers use SQS behind a TCP balancer. Like an SDK, each user keeps its connection, and so stays at one host.
func sqsUsers(f *rig.Fleet) userKind {
	addr := startBalancer(f, "haproxy-sqs.cfg", &http.Transport{DisableKeepAlives: true})
	return userKind{"sqs", func(q *grayQueue) {
		producer, consumer := connectTo(f, addr, q.places[0].home), connectTo(f, addr, q.places[0].home)
		q.produce(func(ctx context.Context, _ string, body []byte) client.Published {
			err := producer.SQS(ctx, "SendMessage", object{"QueueUrl": q.name, "MessageBody": string(body)}, nil)
			return client.Published{Err: failureOf(err)}
		})
		q.consume(func(ctx context.Context) error { return receiveAndDelete(ctx, consumer, q) })
	}}
}

// connectTo returns a caller whose connection through the balancer ends at the given host.
func connectTo(f *rig.Fleet, balancer string, host uint64) sqsuser.Caller {
	c := sqsuser.NewCaller(f.T, balancer, 1)
	rig.Eventually(f.T, rig.ReadyWithin, fmt.Sprint("the balancer connects to host ", host), func() error {
		c.HTTP.CloseIdleConnections()
		var at struct {
			Host uint64 `json:",string"`
		}
		err := c.Native(f.T.Context(), "MonitorService/Overview", object{}, &at)
		if err == nil && at.Host != host {
			return fmt.Errorf("host %d answers", at.Host)
		}
		return err
	})
	return c
}

func receiveAndDelete(ctx context.Context, c sqsuser.Caller, q *grayQueue) error {
	var got struct{ Messages []sqsuser.Message }
	receive := object{"QueueUrl": q.name, "MaxNumberOfMessages": 10, "WaitTimeSeconds": longPoll.Seconds()}
	if err := c.SQS(ctx, "ReceiveMessage", receive, &got); err != nil || len(got.Messages) == 0 {
		return err
	}
	turns := map[string]account.Turn{}
	var entries []sqsuser.Entry
	for i, m := range got.Messages {
		id := strconv.Itoa(i)
		turns[id] = q.account.Got([]byte(m.Body), 0, account.Delivery{})
		q.account.Settling(turns[id])
		entries = append(entries, sqsuser.Entry{ID: id, Handle: m.ReceiptHandle})
	}
	var answer sqsuser.BatchAnswer
	err := c.SQS(ctx, "DeleteMessageBatch", object{"QueueUrl": q.name, "Entries": entries}, &answer)
	for _, deleted := range answer.Successful {
		q.account.Settled(turns[deleted.ID], account.Acked, nil)
		delete(turns, deleted.ID)
	}
	if err == nil {
		err = answer.Complete(len(entries))
	}
	for _, turn := range turns {
		q.account.Settled(turn, account.Acked, failureOf(err))
	}
	return err
}

// failureOf returns an error as the account needs it. An error without a code has an unknown outcome.
func failureOf(err error) *code.Error {
	if e, ok := errors.AsType[*code.Error](err); ok || err == nil {
		return e
	}
	return &code.Error{Code: code.Unavailable, Effect: code.EffectMaybe, Text: err.Error()}
}
