// Package yamlfile reads a YAML file that a person has written into a struct. The host's file and the file of
// definitions share it.
//
// Package yaml parses the text. This package reads the values, by the type of each field and its `yaml` tag:
//
//	string         any scalar, as it is written
//	bool           true, false, yes, no, on, off, 1 or 0, in either case
//	integer        a size of package notation if the key has the word "bytes", and a count otherwise
//	time.Duration  a duration of package notation
//	slice          a list, or one value
//	struct         a mapping of known keys
//	pointer        nil if the key is left out or null
//
// A struct can take more keys from a table. Its pointer then has the methods YAMLKeys() []string, and
// YAMLValue(key string) any, which returns a pointer to the key's variable, or nil for an unknown key.
//
// Quotes change nothing. Anchors and merge keys work, and a key that begins with x- is skipped, so it can hold anchors.
// Any scalar may hold ${NAME}, ${NAME:-default}, and $${ for a literal ${. Variables are filled in after the parse, so
// a value never becomes structure. A file has at most 1,000,000 keys and values, with those that aliases stand for.
//
// Every finding names the key, the line and the fix. The package knows no key of any file.
package yamlfile

import (
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"os"
	"reflect"
	"regexp"
	"runtime"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/tierq/tierq/node/notation"
)

// Kind says what the reader has done about a Finding.
type Kind int

const (
	// Wrong text was not read.
	Wrong Kind = iota
	// Ambiguous text was read as package yaml reads it.
	Ambiguous
	// Unset text names a variable without a value. A string has kept the text as it is written.
	Unset
)

// Finding is one thing about a file that its author should change.
type Finding struct {
	Kind Kind
	// Line is 0 if no line is at fault.
	Line int
	// Key is a path such as hosts[0].api; empty for the file as a whole.
	Key string
	// Text is a sentence that names the key and the fix.
	Text string
}

func (f Finding) Error() string {
	if f.Line == 0 || strings.HasPrefix(f.Text, unknownKey) {
		return f.Text
	}
	return fmt.Sprintf("line %d: %s", f.Line, f.Text)
}

// maxShown bounds the findings that Join names.
const maxShown = 20

// Join returns an error that names the first findings; nil if there are none.
func Join(findings []Finding) error {
	var errs []error
	for _, f := range findings[:min(len(findings), maxShown)] {
		errs = append(errs, f)
	}
	if more := len(findings) - maxShown; more > 0 {
		errs = append(errs, fmt.Errorf("and %d more", more))
	}
	return errors.Join(errs...)
}

// Format describes one kind of file.
type Format struct {
	// MaxBytes bounds the file's size.
	MaxBytes int
	// Page is the page of the manual that lists the keys.
	Page string
	// LookupEnv finds a variable; nil is os.LookupEnv.
	LookupEnv func(name string) (string, bool)
}

// File is what Decode has noticed beside the values.
type File struct {
	Findings []Finding
	places   map[string]place
	lines    map[uint64]int32 // by the hash of the key; after KeepOnlyLines
}

// place is where and how a key's value is written.
type place struct {
	text string // of a scalar, before variables are filled in
	line int32
	null bool
}

// Line returns the line of a key. For a key that is left out, it returns the line of the mapping that lacks it, or 0.
func (f *File) Line(key string) int {
	for key != "" {
		if p, ok := f.places[key]; ok {
			return int(p.line)
		}
		if line, ok := f.lines[maphash.String(seed, key)]; ok {
			return int(line)
		}
		key = key[:max(strings.LastIndexAny(key, ".["), 0)]
	}
	return 0
}

var seed = maphash.MakeSeed()

// KeepOnlyLines frees most of a large File's memory. Line and Notef go on working, and Written finds no key.
func (f *File) KeepOnlyLines() {
	if f.lines == nil {
		f.lines = make(map[uint64]int32, len(f.places))
	}
	for key, p := range f.places {
		f.lines[maphash.String(seed, key)] = p.line // A collision would only give a finding a wrong line.
	}
	f.places = nil
}

// Written returns a scalar as it is written, without its quotes, and whether the key has a value. The text of a null
// is "~", "null" or empty.
func (f *File) Written(key string) (text string, set bool) {
	p, ok := f.places[key]
	return p.text, ok && !p.null
}

// Notef adds a finding about a key.
func (f *File) Notef(kind Kind, key, format string, args ...any) {
	f.note(kind, f.Line(key), key, fmt.Sprintf(format, args...))
}

func (f *File) note(kind Kind, line int, key, text string) {
	if key != "" {
		text = key + ": " + text
	}
	f.Findings = append(f.Findings, Finding{Kind: kind, Line: line, Key: key, Text: text})
}

// Read reads r to its end, or as far as Decode needs to refuse the size.
func (format Format) Read(r io.Reader) ([]byte, error) {
	return io.ReadAll(io.LimitReader(r, int64(format.MaxBytes)+1))
}

// ReadFile is Read for a path.
func (format Format) ReadFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return format.Read(f)
}

// Decode fills the struct that into points to with all values that can be read.
func (format Format) Decode(raw []byte, into any) *File {
	if format.LookupEnv == nil {
		format.LookupEnv = os.LookupEnv
	}
	d := &decoder{File: &File{places: map[string]place{}}, format: format}
	if root := d.parse(raw); root != nil {
		d.value(root, "", root.Line, reflect.ValueOf(into).Elem())
	}
	return d.File
}

// parse returns the first document, or nil after a finding.
func (d *decoder) parse(raw []byte) *yaml.Node {
	if len(raw) > d.format.MaxBytes {
		d.note(Wrong, 0, "", fmt.Sprintf("the file is larger than %s: check that you have named the right file",
			notation.FormatSize(uint64(d.format.MaxBytes))))
		return nil
	}
	text, err := notation.Text(raw)
	if err != nil {
		d.note(Wrong, 0, "", err.Error())
		return nil
	}
	if !d.admit(text) {
		return nil
	}
	first, rest, err := firstDocument(text)
	if err != nil {
		if masked := maskVariables(text); masked != text {
			if !d.charge(0, len(masked)/bytesPerValue) {
				return nil
			}
			runtime.GC() // The first tree may have filled the memory that the second needs.
			first, rest, err = firstDocument(masked)
			d.masked = true
		}
	}
	if err != nil && err != io.EOF {
		d.noteSyntax(err, text)
		return nil
	}
	if err == nil {
		d.noteFurtherDocument(rest)
	}
	if err != nil || isNull(first) {
		d.note(Wrong, 0, "", fmt.Sprintf("the file is empty: %s lists the keys", d.format.Page))
		return nil
	}
	return first
}

func firstDocument(text string) (*yaml.Node, *yaml.Decoder, error) {
	var doc yaml.Node
	rest := yaml.NewDecoder(newCollectingReader(text))
	if err := rest.Decode(&doc); err != nil {
		return nil, nil, err
	}
	return doc.Content[0], rest, nil
}

func (d *decoder) noteFurtherDocument(rest *yaml.Decoder) {
	for {
		var doc yaml.Node
		switch err := rest.Decode(&doc); {
		case err == io.EOF:
			return
		case err != nil:
			doc.Line, _ = syntaxError(err)
		case isNull(doc.Content[0]):
			continue
		}
		d.note(Ambiguous, doc.Line, "",
			"a second YAML document is not read: remove it, or remove the `---` before it to make its keys count")
		return
	}
}

var syntaxLine = regexp.MustCompile(`^yaml: (?:line (\d+): )?`)

func syntaxError(err error) (line int, text string) {
	if m := syntaxLine.FindStringSubmatch(err.Error()); m != nil {
		line, _ = strconv.Atoi(m[1])
	}
	return line, syntaxLine.ReplaceAllString(err.Error(), "")
}

var (
	indentedByTab = regexp.MustCompile(`(?m)^ *\t+ *[^\s#]`)
	unquotedIPv6  = regexp.MustCompile(`(?m)^[^#\n]*: +\[[0-9a-fA-F:.]+\]:\d`)
)

// noteSyntax adds the usual causes to the parser's words, whose line is often that of the enclosing block.
func (d *decoder) noteSyntax(err error, text string) {
	line, what := syntaxError(err)
	fix := "check the indentation, and quote values that have special characters"
	lineOf := func(at []int) int { return 1 + strings.Count(text[:at[0]], "\n") }
	switch tab, six := indentedByTab.FindStringIndex(text), unquotedIPv6.FindStringIndex(text); {
	case strings.Contains(what, "UTF-8") || strings.Contains(what, "control characters"):
		line, fix = lineOf([]int{max(strings.IndexFunc(text, notText), 0)}), "save the file as UTF-8"
	case tab != nil:
		line, fix = lineOf(tab), "indent with spaces, not with tabs"
	case strings.Contains(text, ":\u00a0"):
		line, fix = lineOf([]int{strings.Index(text, ":\u00a0")}), "replace the no-break space after the colon"
	case strings.HasPrefix(text, "```"):
		line, fix = 1, "remove the Markdown fence"
	case six != nil:
		line, fix = lineOf(six), `quote an IPv6 address, as in "[::1]:7189"`
	}
	d.note(Wrong, line, "", fmt.Sprintf("not a YAML mapping of known keys (%.200s): %s", what, fix))
}

func notText(r rune) bool { return r == '\uFFFD' || r < ' ' && r != '\t' && r != '\r' && r != '\n' }
