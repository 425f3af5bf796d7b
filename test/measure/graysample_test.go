//go:build linux

package measure

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// publishSample is what became of some sequential publishes.
type publishSample struct {
	took     []time.Duration // by those that succeeded
	failures map[string]int  // by code
	sent     int
}

func (s publishSample) median() time.Duration {
	if len(s.took) == 0 {
		return 0
	}
	return percentile(s.took, 50)
}

// ratioTo returns the ratio of the medians as a text.
func (s publishSample) ratioTo(usual publishSample) string {
	if len(s.took) == 0 || len(usual.took) == 0 {
		return "none"
	}
	return fmt.Sprintf("%.1f", float64(s.median())/float64(usual.median()))
}

func (s publishSample) String() string {
	text := fmt.Sprintf("%d of %d publishes succeed", len(s.took), s.sent)
	if len(s.took) > 0 {
		text += ", " + spread(s.took)
	}
	if len(s.failures) > 0 {
		text += fmt.Sprintf(", failures %v", s.failures)
	}
	return text
}

// sampler publishes to the queue "q", which nobody consumes.
type sampler struct {
	f            *rig.Fleet
	publish      func(context.Context) error
	pauses       *rand.Rand
	acknowledged uint64
}

// samplePublishTime bounds one publish, with the client's repeats.
const samplePublishTime = 5 * time.Second

// newSampler creates the queue, and publishes with the Go client.
func newSampler(f *rig.Fleet, o *tierqv1.QueueOptions) *sampler {
	c := f.Client(client.Options{})
	f.CreateQueue(c, "q", o)
	f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: "q", Name: "unread"})
	f.AwaitTwoCopies("q")
	return &sampler{f: f, pauses: rig.NewRand(f.T), publish: func(ctx context.Context) error {
		_, err := c.Publish(ctx, "q", client.Message{Body: []byte("sample")})
		return err
	}}
}

func (s *sampler) publishOnce() error {
	ctx, cancel := context.WithTimeout(s.f.T.Context(), samplePublishTime)
	defer cancel()
	err := s.publish(ctx)
	if err == nil {
		s.acknowledged++
	}
	return err
}

// sample publishes for a duration. A pause of 20 to 40 ms follows each answer. Without it, many publishes would pass in
// the short time between two freezes of a slow disk, and the median would be theirs.
func (s *sampler) sample(duration time.Duration) publishSample {
	out := publishSample{failures: map[string]int{}}
	for end := time.Now().Add(duration); time.Now().Before(end); out.sent++ {
		began := time.Now()
		if err := s.publishOnce(); err == nil {
			out.took = append(out.took, time.Since(began))
		} else if c := rig.CodeOf(err); c != 0 {
			out.failures[c.String()]++
		} else {
			out.failures["no code"]++
		}
		<-time.After(time.Duration(20+s.pauses.IntN(21)) * time.Millisecond)
	}
	return out
}

// awaitSuccess publishes until a publish succeeds, and returns how long that has taken.
func (s *sampler) awaitSuccess(what string) time.Duration {
	s.f.T.Helper()
	began := time.Now()
	rig.Eventually(s.f.T, rig.ReadyWithin, what, s.publishOnce)
	return time.Since(began).Round(time.Millisecond)
}

// requireStored checks that the queue has at least as many messages as were acknowledged.
func (s *sampler) requireStored() {
	s.f.T.Helper()
	require.GreaterOrEqual(s.f.T, s.f.Stored("q"), s.acknowledged)
}
