package cli

import (
	"errors"
	"fmt"
	"os"
)

// WarnIfReadable prints a warning on stderr if the file at path, which holds a token or a key, is readable by its group
// or by all users. The first argument is the flag that named the file.
func (a *App) WarnIfReadable(flag, path string) {
	if info, err := os.Stat(path); err == nil && readableByOthers(info) {
		a.Note(fmt.Sprintf("warning: other users can read the file of %s: run `chmod 600 %s`", flag, path))
	}
}

// IssueToken calls the given function to create a token, and returns the text to show to the user. If path is empty,
// that text is the token itself. Otherwise IssueToken writes the token to a new file at path, and the text names the
// file.
//
// The file must not exist yet, so that no symbolic link is followed. The file is created before the token, so that a
// bad path cannot cause a token to be issued and then lost.
func (a *App) IssueToken(path string, issue func() (string, error)) (shown string, err error) {
	if path == "" {
		a.warnIfOutputReadable()
		return issue()
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return "", Usagef("--file: %v", err)
	}
	token, err := issue()
	if err == nil {
		_, err = f.WriteString(token + "\n")
	}
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		// Remove the file, because the next attempt would refuse a file that exists.
		return "", errors.Join(err, os.Remove(path))
	}
	return "in " + path, nil
}

func (a *App) warnIfOutputReadable() {
	if f, ok := a.Out.(*os.File); ok {
		if info, err := f.Stat(); err == nil && readableByOthers(info) {
			a.Note("warning: other users can read the file that the token is written to: use --file")
		}
	}
}

func readableByOthers(info os.FileInfo) bool {
	return info.Mode().IsRegular() && info.Mode()&0o044 != 0
}
