package backup

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/internal/faketime"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// holder answers its calls with errs, and then without an error.
type holder struct {
	Source
	errs  []error
	calls []string
}

func (h *holder) HoldLetters(_ context.Context,
	r *tierqv1.HoldLettersRequest) (_ *tierqv1.HoldLettersResponse, err error) {
	if len(h.calls) < len(h.errs) {
		err = h.errs[len(h.calls)]
	}
	h.calls = append(h.calls, fmt.Sprint(r.Since, r.HeldQueues, r.End))
	return &tierqv1.HoldLettersResponse{Since: 7}, err
}

func TestASaveIsSureOrSaysSo(t *testing.T) {
	ended, away := code.New(code.MutationFenced, ""), errors.New("no quorum")
	all := []string{"0 [a z] false", "7 [a z] false", "7 [z] false", "0 [] true"}
	for name, c := range map[string]struct {
		errs   []error
		calls  []string
		err    error
		warned bool
	}{
		"sure":                {calls: all},
		"a renewal is missed": {errs: []error{nil, away}, calls: all},
		"no hold":             {errs: []error{away}, calls: []string{all[0], all[3]}, warned: true},
		"not confirmed":       {errs: []error{nil, nil, away}, calls: all, warned: true},
		"ended meanwhile":     {errs: []error{nil, ended}, calls: []string{all[0], all[1], all[3]}, err: ended},
		"ended at last":       {errs: []error{nil, nil, ended}, calls: all, err: ended},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				var noted string
				fleet, s := &holder{errs: c.errs}, &saving{m: &Manifest{}, note: func(text string) { noted = text }}
				err := s.holding(t.Context(), fleet, []string{"z", "a"}, func(ctx context.Context, h *hold) error {
					h.saved("a")
					ctxtime.Sleep(ctx, renewEvery+time.Second)
					h.saved("z")
					h.mu.Lock()
					defer h.mu.Unlock()
					h.began = h.began.Add(-freeAfter)
					return ctx.Err()
				})
				require.Equal(t, []any{c.err, c.calls, c.warned, noted},
					[]any{err, fleet.calls, noted != "", s.m.Doubt})
			})
		})
	}
}
