package doctor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

func TestGraceRunsOnlyWhileReadsWait(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		d := &examination{grace: grace{length: 4 * time.Second}}
		_, first := d.withGrace(t.Context(), true)
		_, second := d.withGrace(t.Context(), true)
		<-time.After(time.Second)
		first()
		second()
		<-time.After(time.Minute)

		for _, left := range []time.Duration{3 * time.Second, 0} {
			began := time.Now()
			afterElection(t.Context(), d, 0, func(int) bool { return true },
				func(context.Context) (int, error) { return 0, nil })
			require.Equal(t, left, time.Since(began))
			synctest.Wait()
		}
	})
}
