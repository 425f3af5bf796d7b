package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func TestTokenFileIsReadAgain(t *testing.T) { fleettest.Run(t, testTokenFileIsReadAgain) }

func testTokenFileIsReadAgain(t *testing.T) {
	f := openTokenFleet(t)
	f.ok("queue create q")
	f.ok("send q before")
	c, err := client.New(client.Options{Addrs: []string{f.api}, TokenSource: client.TokenFile(f.path("operator"))})
	require.NoError(t, err)
	defer c.Close(context.Background())
	token := func(life time.Duration) (made *tierqv1.CreateTokenResponse) {
		require.Eventually(t, func() bool { // The hosts first report their versions.
			made, err = c.CreateToken(t.Context(), &tierqv1.Token{Tenant: "default", Roles: []string{"admin"},
				ExpiresUnixMs: uint64(time.Now().Add(life).UnixMilli())})
			return err == nil
		}, time.Minute, 100*time.Millisecond)
		return made
	}
	first, brief := token(time.Hour), token(2*time.Second)

	out, screen := io.Pipe()
	line := "receive q --follow --ack --max 2 --addr " + f.api + " --token-file " + f.write("worker", first.Token)
	var errs bytes.Buffer
	exit := make(chan int, 1)
	go func() {
		defer screen.Close()
		exit <- run(t.Context(), strings.Fields(line), strings.NewReader(""), screen, &errs)
	}()
	lines := bufio.NewReader(out)
	_, err = lines.ReadString('\n')
	require.NoError(t, err)
	f.write("worker", brief.Token)
	require.NoError(t, c.RevokeToken(t.Context(), first.Id))

	pipe, into, err := os.Pipe()
	require.NoError(t, err)
	defer pipe.Close()
	fmt.Fprintln(into, brief.Token)
	require.NoError(t, into.Close())
	f.typeIn(typed{line: fmt.Sprint("receive q --follow --token-file /dev/fd/", pipe.Fd()), exit: exitRefused,
		errs: `TOKEN_EXPIRED.*the token is from /dev/fd/`})
	f.typeIn(typed{line: "queue list --token-file " + f.path("worker"), exit: exitRefused, errs: "TOKEN_EXPIRED"})

	f.write("worker", token(time.Hour).Token)
	f.ok("send q after")
	rest, _ := io.ReadAll(lines)
	require.Equal(t, exitOK, <-exit, errs.String())
	require.Contains(t, string(rest), "after")
	require.Contains(t, errs.String(), "received 2, acked 2")
}
