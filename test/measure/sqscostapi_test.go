//go:build linux

package measure

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/sqsuser"
)

// object is a JSON object of a request.
type object = map[string]any

const (
	costBatch        = 10
	costLeaseSeconds = 300
)

var costBody = strings.Repeat("0123456789abcdef", 16)

// batchAPI makes the three measured calls on one queue. Each implementation encodes a request from structs, and decodes
// the ids, bodies, receipts and results of the answer. No implementation computes a checksum or a signature.
type batchAPI interface {
	send(ctx context.Context) error
	receive(ctx context.Context) (receipts []string, err error)
	remove(ctx context.Context, receipts []string) error
}

type sqsBatches struct {
	sqsuser.Caller
	url string
}

func newSQSBatches(t *testing.T, c sqsuser.Caller, queue string) sqsBatches {
	var created struct{ QueueURL string }
	require.NoError(t, c.SQS(t.Context(), "CreateQueue", object{"QueueName": queue}, &created))
	return sqsBatches{c, created.QueueURL}
}

func (s sqsBatches) batch(ctx context.Context, action string, entries []sqsuser.Entry) error {
	var answer sqsuser.BatchAnswer
	if err := s.SQS(ctx, action, object{"QueueUrl": s.url, "Entries": entries}, &answer); err != nil {
		return err
	}
	return answer.Complete(len(entries))
}

func (s sqsBatches) send(ctx context.Context) error {
	entries := make([]sqsuser.Entry, costBatch)
	for i := range entries {
		entries[i] = sqsuser.Entry{ID: strconv.Itoa(i), Body: costBody}
	}
	return s.batch(ctx, "SendMessageBatch", entries)
}

func (s sqsBatches) receive(ctx context.Context) (receipts []string, err error) {
	var answer struct{ Messages []sqsuser.Message }
	err = s.SQS(ctx, "ReceiveMessage", object{
		"QueueUrl": s.url, "MaxNumberOfMessages": costBatch, "WaitTimeSeconds": 1,
		"VisibilityTimeout": costLeaseSeconds,
	}, &answer)
	for _, m := range answer.Messages {
		if m.Body != costBody {
			return nil, fmt.Errorf("the body is %q", m.Body)
		}
		receipts = append(receipts, m.ReceiptHandle)
	}
	return receipts, err
}

func (s sqsBatches) remove(ctx context.Context, receipts []string) error {
	entries := make([]sqsuser.Entry, len(receipts))
	for i, r := range receipts {
		entries[i] = sqsuser.Entry{ID: strconv.Itoa(i), Handle: r}
	}
	return s.batch(ctx, "DeleteMessageBatch", entries)
}

type nativeBatches struct {
	sqsuser.Caller
	queue string
}

func (n nativeBatches) batch(ctx context.Context, method string, in object, entries int) error {
	var answer struct {
		Results []struct{ Address, Name, Text string }
	}
	if err := n.Native(ctx, method, in, &answer); err != nil {
		return err
	}
	for _, r := range answer.Results {
		if cmp.Or(r.Name, "OK") != "OK" {
			return fmt.Errorf("%s: %s", r.Name, r.Text)
		}
	}
	if len(answer.Results) != entries {
		return fmt.Errorf("%d results for %d entries", len(answer.Results), entries)
	}
	return nil
}

func (n nativeBatches) send(ctx context.Context) error {
	messages, body := make([]struct {
		Body []byte `json:"body"`
	}, costBatch), []byte(costBody)
	for i := range messages {
		messages[i].Body = body
	}
	return n.batch(ctx, "QueueService/Publish", object{"queue": n.queue, "messages": messages}, costBatch)
}

func (n nativeBatches) receive(ctx context.Context) (receipts []string, err error) {
	var answer struct {
		Messages []struct {
			Address, Receipt string
			Body             []byte
		}
	}
	err = n.Native(ctx, "GroupService/Receive", object{
		"queue": n.queue, "maxMessages": costBatch, "waitMs": 1000, "leaseMs": costLeaseSeconds * 1000, "forward": true,
	}, &answer)
	for _, m := range answer.Messages {
		if string(m.Body) != costBody {
			return nil, fmt.Errorf("the body is %q", m.Body)
		}
		receipts = append(receipts, m.Receipt)
	}
	return receipts, err
}

func (n nativeBatches) remove(ctx context.Context, receipts []string) error {
	in := object{"queue": n.queue, "receipts": receipts, "forward": true}
	return n.batch(ctx, "GroupService/Ack", in, len(receipts))
}

// startMoto returns a queue of moto's server, or nil if that program is not on PATH.
func startMoto(t *testing.T) batchAPI {
	path, err := exec.LookPath("moto_server")
	if err != nil {
		t.Log("moto_server is not on PATH: see test/bench/environment.yml")
		return nil
	}
	addr := freeport.For(t)
	ip, port, _ := strings.Cut(addr, ":")
	cmd := exec.CommandContext(t.Context(), path, "--host", ip, "--port", port)
	cmd.Env = append(cmd.Environ(), "AWS_EC2_METADATA_DISABLED=true")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	c := sqsuser.NewCaller(t, addr, 1)
	rig.Eventually(t, rig.ReadyWithin, "moto answers",
		func() error { return c.SQS(t.Context(), "ListQueues", object{}, nil) })
	return newSQSBatches(t, c, "moto")
}
