// Package overlay writes the files for `go build -overlay`. It changes neither GOROOT nor the checkout.
package overlay

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Edit replaces text in a source file.
type Edit struct {
	File string // relative to the root of its tree
	Old  string
	// New replaces Old, which an @ in it stands for.
	New string
	// All allows Old to occur more than once.
	All bool
}

// Overlay maps the absolute paths of source files to their new content.
type Overlay map[string]string

// Apply makes edits in the tree at root. It fails if a file lacks the text of an edit, or has it too often.
func (o Overlay) Apply(root string, edits []Edit) error {
	for _, e := range edits {
		path := filepath.Join(root, e.File)
		text, known := o[path]
		if !known {
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			text = string(b)
		}
		if n := strings.Count(text, e.Old); n == 0 || n > 1 && !e.All {
			return fmt.Errorf("%s has %q %d times", e.File, e.Old, n)
		}
		o[path] = strings.ReplaceAll(text, e.Old, strings.ReplaceAll(e.New, "@", e.Old))
	}
	return nil
}

// Write saves the overlay in dir, and returns the argument of -overlay.
func (o Overlay) Write(dir string) (string, error) {
	replace := map[string]string{}
	for path, text := range o {
		replace[path] = filepath.Join(dir, fmt.Sprint(len(replace), "-", filepath.Base(path), ".txt"))
		if err := os.WriteFile(replace[path], []byte(text), 0o600); err != nil {
			return "", err
		}
	}
	b, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	index := filepath.Join(dir, "overlay.json")
	return index, os.WriteFile(index, b, 0o600)
}
