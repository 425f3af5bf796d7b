package cli

import (
	"errors"
	"fmt"
	"os"
)

// WarnIfReadable says on stderr that a token or key file can be read by its group or by everybody.
func (a *App) WarnIfReadable(flag, path string) {
	if info, err := os.Stat(path); err == nil && readableByOthers(info) {
		a.Note(fmt.Sprintf("warning: other users can read the file of %s: run `chmod 600 %s`", flag, path))
	}
}

// IssueToken gets a new token from issue, and returns what to show: the token, or with a path the place where it is.
// The file must be new, so no link is followed. It is made first, so that no token is issued only to be lost.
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
		return "", errors.Join(err, os.Remove(path)) // the file would stand in the way of the next attempt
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
