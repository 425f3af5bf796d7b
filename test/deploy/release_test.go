//go:build linux && deploy

package deploy

import (
	"debug/buildinfo"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// dist is what `make release` has written.
const dist = repository + "/dist"

func releaseVersion(t *testing.T) string {
	var metadata struct{ Version string }
	require.NoError(t, json.Unmarshal([]byte(readFile(t, dist, "metadata.json")), &metadata))
	return metadata.Version
}

func TestArchives(t *testing.T) {
	check := exec.Command("sha256sum", "--check", "--strict", "checksums.txt")
	check.Dir = dist
	platforms := []string{"linux_amd64", "darwin_arm64", "linux_arm64", "darwin_amd64"}
	if os.Getenv("ONE_ARCH") != "" && runtime.GOARCH == "amd64" {
		platforms = platforms[:2]
	}
	require.Equal(t, len(platforms)*3/2+2, strings.Count(output(t, check), ": OK"),
		"archives, packages for Linux, the wheel and the tarball for npm")

	for _, platform := range platforms {
		name, dir := "tierq_"+releaseVersion(t)+"_"+platform, t.TempDir()
		run(t, "tar", "-xzf", filepath.Join(dist, name+".tar.gz"), "-C", dir)
		for _, file := range []string{"LICENSE", "man/tierq-send.1.gz", "completions/_tierq"} {
			require.FileExists(t, filepath.Join(dir, name, file))
		}
		info, err := buildinfo.ReadFile(filepath.Join(dir, name, "tierq"))
		require.NoError(t, err)
		settings := map[string]string{}
		for _, s := range info.Settings {
			settings[s.Key] = s.Value
		}
		require.Equal(t, platform, settings["GOOS"]+"_"+settings["GOARCH"])
		require.Equal(t, "0", settings["CGO_ENABLED"])
		require.NotContains(t, info.String(), "md2man")
	}
}

// TestReleaseScript runs the script in a repository of its own, with a GoReleaser that only prints the version.
func TestReleaseScript(t *testing.T) {
	dir, bin := t.TempDir(), t.TempDir()
	for _, name := range []string{".ci/release", "docs/deploy/environment.yml"} {
		writeFile(t, filepath.Join(dir, name), readFile(t, repository, name))
	}
	release := func() (string, error) {
		cmd := exec.Command("bash", filepath.Join(dir, ".ci/release"))
		cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"))
		out, err := cmd.CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}
	install := func(version string) {
		script := "#!/bin/sh\n[ $1 = --version ] && echo 'GitVersion:  " + version + "' || echo $VERSION\n"
		require.NoError(t, os.WriteFile(filepath.Join(bin, "goreleaser"), []byte(script), 0o755))
	}
	requireVersion := func(pattern string) {
		out, err := release()
		require.NoError(t, err, out)
		require.Regexp(t, pattern, out)
	}
	commitAll(t, dir)
	install("2.11.20")
	out, err := release()
	require.Error(t, err)
	require.Contains(t, out, "needs GoReleaser 2.11.2")

	install("2.11.2")
	requireVersion(`^0\.0\.0\+\d{14}\.g[0-9a-f]+$`)
	run(t, "git", "-C", dir, "tag", "v1.2.3")
	requireVersion(`^1\.2\.3$`)
	writeFile(t, filepath.Join(dir, "new"), "")
	requireVersion(`^1\.2\.3\+\d{14}\.g[0-9a-f]+\.changed$`)
}

// commitAll makes dir a git repository with one commit.
func commitAll(t *testing.T, dir string) {
	for _, args := range []string{"init", "add .", "-c user.name=test -c user.email=test@example.org commit -m test"} {
		cmd := exec.Command("git", strings.Fields(args)...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null")
		output(t, cmd)
	}
}

// TestGoInstall installs a tag of a new repository with these files. The module cache is the test's own, and takes the
// dependencies from the machine's cache, where go.sum has checked them.
func TestGoInstall(t *testing.T) {
	t.Parallel()
	origin, home, root := t.TempDir(), t.TempDir(), t.TempDir()
	copySource(t, origin)
	commitAll(t, origin)
	run(t, "git", "-C", origin, "tag", "v0.99.0")
	config := filepath.Join(home, "gitconfig")
	run(t, "git", "config", "--file", config, "url.file://"+origin+".insteadOf", "https://github.com/tierq/tierq")
	cache := strings.TrimSpace(run(t, "go", "env", "GOMODCACHE"))

	install := exec.Command("go", "install", "github.com/tierq/tierq/cmd/tierq@latest")
	install.Dir = home
	install.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL="+config, "GOPRIVATE=github.com/tierq/tierq",
		"GOMODCACHE="+filepath.Join(home, "modules"), "GOPROXY=file://"+cache+"/cache/download", "GOSUMDB=off",
		"GOBIN="+filepath.Join(root, "bin"),
		"CGO_ENABLED=0", "GOFLAGS=-trimpath") // as in the release, whose compiled packages serve again
	output(t, install)

	env := []string{"PATH=/bin"}
	c := &container{t: t, ns: newNetwork(t).join(), hostname: "laptop", root: root, dir: "/", env: env}
	require.Contains(t, c.run("tierq", "--version"), "v0.99.0")
	server := c.start("tierq", "serve", "--single", "--data", "data")
	c.send("hello")
	require.Equal(t, "hello\n", c.run("tierq", "receive", "orders", "--ack", "--wait", "20s"))
	require.Zero(t, server.stop(syscall.SIGTERM))
}

// send types a newcomer's first commands, as soon as the server is there.
func (c *container) send(text string) {
	c.t.Helper()
	c.awaitSuccess("tierq", "queue", "create", "orders")
	c.run("tierq", "send", "orders", text)
}
