package cli

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestConsent(t *testing.T) {
	const warning, question = "tierq: warning: 3 messages go\n", "Go on? [y/N] "
	for _, c := range []struct {
		name, typed, shown    string
		terminal, yes, goesOn bool
	}{
		{name: "a script", typed: "n\n", shown: warning, goesOn: true},
		{name: "--yes", terminal: true, yes: true, shown: warning, goesOn: true},
		{name: "y", terminal: true, typed: "y\n", shown: warning + question, goesOn: true},
		{name: "Yes", terminal: true, typed: " Yes\r\n", shown: warning + question, goesOn: true},
		{name: "n", terminal: true, typed: "n\ny\n", shown: warning + question},
		{name: "Enter", terminal: true, typed: "\n", shown: warning + question},
		{name: "Ctrl-D", terminal: true, typed: "y", shown: warning + question + "\n"},
	} {
		var errs strings.Builder
		a, k := &App{In: strings.NewReader(c.typed), Err: &errs, Interactive: c.terminal}, Consent{c.yes}
		require.NoError(t, k.Ask(t.Context(), a), "%s: nothing to ask", c.name)
		err := k.Ask(t.Context(), a, "3 messages go")
		require.Equal(t, c.shown, errs.String(), c.name)
		if c.goesOn {
			require.NoError(t, err, c.name)
		} else {
			require.ErrorAs(t, err, new(*CheckError), c.name)
		}
	}
}

func TestCtrlCEndsTheQuestion(t *testing.T) {
	in, typing := io.Pipe()
	defer typing.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := new(Consent).Ask(ctx, &App{In: in, Err: io.Discard, Interactive: true}, "3 messages go")
	require.ErrorIs(t, err, context.Canceled)
}
