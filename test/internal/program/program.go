// Package program gives tests the path of the tierq program, built from the checkout as it is now.
//
// The program lies in Go's build cache, where `go run` keeps what it links. The cache's key covers the sources and the
// flags, GOFLAGS among them, so the program is never stale. Test packages share one link, and Go removes a program that
// has not been used for some days. Callers must not change or remove the file.
package program

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
)

const module = "github.com/tierq/tierq"

var plain = sync.OnceValues(func() (string, error) { return build() })

// Path returns the path of the program, which has no debug information. The file is named tierq, and is alone in its
// directory. The working directory of the first call must be in a module that is TierQ or requires it.
func Path() (string, error) { return plain() }

// PathOfVersion is like Path, but the program reports the given version. Each call asks the go command again.
func PathOfVersion(version string) (string, error) {
	return build("-ldflags=-X main.version=" + version)
}

func build(flags ...string) (string, error) {
	root, err := goOutput("", "list", "-m", "-f", "{{.Dir}}", module)
	if err != nil {
		return "", err
	}
	// The walk opens every directory of the command, so that go test drops a cached result when a file there changes.
	dir := filepath.Join(root, "cmd", "tierq")
	if err := filepath.WalkDir(dir, func(_ string, _ fs.DirEntry, err error) error { return err }); err != nil {
		return "", err
	}
	// The lock makes other test processes wait for this link instead of repeating it.
	source, err := os.Open(dir)
	if err != nil {
		return "", err
	}
	defer source.Close()
	if err := syscall.Flock(int(source.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", source.Name(), err)
	}
	// With -exec=echo, go run prints the program's path. A run that links prints a temporary path, which is gone when
	// the run ends. The next run prints the path in the cache.
	args := append(append([]string{"run", "-exec=echo"}, flags...), "./cmd/tierq")
	for range 3 { // The third run covers a source file that is saved between the first two.
		path, err := goOutput(root, args...)
		if err != nil {
			return "", err
		}
		if _, err := os.Stat(path); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("go %s keeps no program in the build cache: unset GOCACHEPROG, and take -a out of GOFLAGS",
		strings.Join(args, " "))
}

// goOutput runs the go command in dir, and returns the line that the command prints.
func goOutput(dir string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.Command("go", args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", strings.Join(args, " "), err, &stderr)
	}
	return strings.TrimSuffix(string(out), "\n"), nil
}
