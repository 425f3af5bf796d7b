package client_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/tierq/tierq/queue/client"
)

func TestHeadersAreFoundByName(t *testing.T) {
	d := &client.Delivery{Headers: []client.Header{
		{Name: "tag", Value: []byte("a")}, {Name: "Kind", Value: []byte("mail")}, {Name: "tag", Value: []byte("b")},
	}}
	assert.Equal(t, "a", d.Header("tag"))
	assert.Empty(t, d.Header("kind"), "names match with their case")
	assert.Equal(t, []string{"a", "b"}, client.Headers(d.Headers).Values("tag"))
	assert.Nil(t, client.Headers(nil).Values("tag"))
}
