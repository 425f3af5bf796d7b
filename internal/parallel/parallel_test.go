package parallel

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

func TestAShortListRunsInOrderUpToItsFirstError(t *testing.T) {
	var ran []int
	broken := errors.New("broken")
	require.ErrorIs(t, Do(15, func(i int) error {
		if ran = append(ran, i); i == 2 {
			return broken
		}
		return nil
	}), broken)
	require.Equal(t, []int{0, 1, 2}, ran)
}

func TestALongListRunsSideBySide(t *testing.T) {
	var first sync.WaitGroup
	first.Add(mostWorkers)
	runs := make([]int, 1000)
	require.NoError(t, Do(len(runs), func(i int) error {
		if runs[i]++; i < mostWorkers {
			first.Done()
			first.Wait()
		}
		return nil
	}))
	for _, n := range runs {
		require.Equal(t, 1, n)
	}
}

func TestListsThatRunAtOnceShareTheWorkers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		for lists, want := range map[int]time.Duration{1: 8, 8: 64, 100: 256} {
			began := time.Now()
			require.NoError(t, DoShared(lists, 256, func(int) error {
				<-time.After(time.Second)
				return nil
			}))
			require.Equal(t, want*time.Second, time.Since(began))
		}
	})
}
