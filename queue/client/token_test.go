package client_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
)

func TestTokenWithALineEndIsNamedAsTheCause(t *testing.T) {
	_, err := client.New(client.Options{Addrs: []string{"127.0.0.1:1"}, Token: "5ec2e7\r\n"})
	require.ErrorContains(t, err, "the Token has a line end")
	require.NotContains(t, err.Error(), "5ec2e7")
}
