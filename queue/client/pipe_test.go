package client

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// barePipe is a pipe whose writer and reader are the test.
func barePipe(t *testing.T) (p *pipe, ask func(time.Duration, func(pipeAnswer)) *errand, ended *bool) {
	ended = new(bool)
	p = newPipe(&hostPipes{}, streamKey{}, func(error) { *ended = true })
	t.Cleanup(func() { p.timer.Stop() })
	return p, func(within time.Duration, done func(pipeAnswer)) *errand {
		frame, err := newFrame(&tierqv1.PublishRequest{Queue: "q"})
		require.NoError(t, err)
		e := &errand{frame: frame, began: time.Now(), due: time.Now().Add(within), done: done}
		require.True(t, p.add(e))
		return e
	}, ended
}

func TestOverdueRequestRetiresItsPipe(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		p, ask, ended := barePipe(t)
		answers := make(chan pipeAnswer, 2)
		tell := func(a pipeAnswer) { answers <- a }
		ask(2*time.Second, tell)
		other := ask(5*time.Second, tell)
		p.next()
		ask(time.Second, tell)
		require.False(t, (<-answers).sent, "the writer never took it")
		require.True(t, (<-answers).sent)
		require.False(t, p.add(&errand{}))
		require.False(t, *ended, "another partition may still get its answer")
		e, err := p.match(2)
		require.NoError(t, err)
		require.Same(t, other, e)
		require.True(t, *ended)
	})
}

func TestIdlePipeEnds(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		p, ask, ended := barePipe(t)
		<-time.After(pipeIdle / 2)
		ask(time.Second, nil)
		p.next()
		_, err := p.match(1)
		require.NoError(t, err)
		<-time.After(pipeIdle - time.Second)
		usable, _ := p.state()
		require.True(t, usable)
		<-time.After(time.Second)
		synctest.Wait()
		require.True(t, *ended)
	})
}

// Whatever numbers a host answers with, each request ends once.
func FuzzAnswerNumbers(f *testing.F) {
	f.Add([]byte{0, 0, 0, 0, 0})
	f.Add([]byte{3, 1, 4, 2})
	f.Add([]byte{2, 2, 200})
	f.Fuzz(func(t *testing.T, numbers []byte) {
		p, ask, _ := barePipe(t)
		ends := make([]int, 4)
		for i := range ends {
			ask(time.Hour, func(pipeAnswer) { ends[i]++ })
		}
		p.next()
		for _, n := range numbers {
			e, err := p.match(uint64(n))
			if err != nil {
				break
			} else if e != nil {
				require.True(t, n == 0 || e.number == uint64(n))
				e.done(pipeAnswer{})
			}
		}
		p.finish(errors.New("broken"))
		require.Equal(t, []int{1, 1, 1, 1}, ends)
	})
}
