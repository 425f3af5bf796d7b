package parallel

import (
	"errors"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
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
