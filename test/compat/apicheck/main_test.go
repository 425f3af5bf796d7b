package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCheckFindsBreaks(t *testing.T) {
	const released = `package aconnect
const Level = 4
type Options struct { Size int; hidden int }
type Reader interface { Read() }
type QueueServiceClient interface { Publish() }
type inner struct{}
func (inner) Close() {}
func Open(o Options) *inner { return nil }
`
	dir := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("go.mod", "module example.test/aconnect\n")
	write("a.go", released)
	record := filepath.Join(dir, "api.txt")
	if err := run([]string{"record", dir, record}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ old, new, want string }{
		{"Size int", "Size, More int", ""},
		{"Publish()", "Publish(); Peek()", ""},
		{"Publish()", "", "QueueServiceClient.Publish: removed"},
		{"Read()", "Read(); Peek()", "Reader.Peek: added"},
		{"= 4", "= 5", "Level: value changed"},
		{"hidden int", "hidden []int", "comparable"},
		{"o Options", "o *Options", "Open: changed"},
		{"Close", "Stop", "Close: removed"},
	} {
		write("a.go", strings.Replace(released, c.old, c.new, 1))
		err := run([]string{"check", dir, record})
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q to %q: got %v, want %q", c.old, c.new, err, c.want)
		}
	}
}
