package api

import (
	"errors"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func TestPatientAcksShareCalls(t *testing.T) {
	for _, failure := range []error{nil, errors.New("no home")} {
		faketime.Test(t, func(t *testing.T) {
			var acks ackBatcher
			var callers sync.WaitGroup
			calls := make(chan int, 5)
			send := func(receipts []string) (results []*tierqv1.SettleResult, err error) {
				calls <- len(receipts)
				for _, r := range receipts {
					results = append(results, &tierqv1.SettleResult{Text: r})
				}
				return results, failure
			}
			for i := range 5 {
				callers.Go(func() {
					own := strconv.Itoa(i)
					results, err := acks.ack(slices.Repeat([]string{own}, 300), send)
					if assert.Equal(t, failure, err) && err == nil && assert.Len(t, results, 300) {
						assert.Equal(t, []string{own, own}, []string{results[0].Text, results[299].Text})
					}
				})
			}
			callers.Wait()
			require.Len(t, calls, 2)
			require.ElementsMatch(t, []int{900, 600}, []int{<-calls, <-calls}, "a call has at most 1,000 receipts")
		})
	}
}
