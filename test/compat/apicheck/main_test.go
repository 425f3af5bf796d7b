package main

import (
	"errors"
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

func TestAliasIsCheckedAsItsTarget(t *testing.T) {
	const definition = "type Time struct{ Ms int }\nfunc (t Time) Next() Time { return t }\n"
	dir := t.TempDir()
	write := func(name, text string) {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	record := func(name string) string {
		if err := run([]string{"record", dir, filepath.Join(dir, name)}); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	write("go.mod", "module example.test/a\n")
	write("a.go", "package a\n"+definition)
	beforeMove := record("before.txt")
	write("a.go", "package a\nimport \"example.test/a/internal/clock\"\ntype Time = clock.Time\n")
	write("internal/clock/clock.go", "package clock\n"+definition)
	afterMove := record("after.txt")
	for _, c := range []struct{ command, old, new, want string }{
		{"same", "", "", ""},
		{"check", "Ms int", "Ms, Ns int", ""},
		{"same", "Ms int", "Ms, Ns int", "Time.Ns: added"},
		{"check", "Ms int", "ms int", "Time.Ms: removed"},
		{"check", "Next", "next", "Time.Next: removed"},
	} {
		write("internal/clock/clock.go", "package clock\n"+strings.Replace(definition, c.old, c.new, 1))
		for _, path := range []string{beforeMove, afterMove} {
			err := run([]string{c.command, dir, path})
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("%+v against %s: got %v", c, filepath.Base(path), err)
			}
		}
	}
}
