package node

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/node/yamlfile"
)

// The first release took ~ and ${…} in a path as they are written. What it has made or read there is still used.

// readPaths expands ~ in all paths, and chooses between the literal and the expanded ones.
func (f *configFile) readPaths() {
	f.readPath("data", &f.cfg.Data, dataDirectory)
	if text, set := f.Written("data"); !set && text == "~" {
		f.Notef(yamlfile.Ambiguous, "data", "a bare ~ means no value in YAML, so the directory is ./%s: "+
			"write that, or ~/tierq for a directory in your home", defaultData)
	}
	for i, t := range []*TLSFiles{f.cfg.TLS, f.cfg.APITLS} {
		if section := []string{"tls", "api_tls"}[i]; t != nil {
			f.readPath(section+".cert", &t.Cert, plainFile)
			f.readPath(section+".key", &t.Key, plainFile)
			f.readPath(section+".ca", &t.CA, plainFile)
		}
	}
	if f.cfg.Auth != nil {
		f.readPath("auth.operator_token_file", &f.cfg.Auth.OperatorTokenFile, plainFile)
		f.readIssuerPaths()
	}
}

// resolvePaths makes all relative paths begin at dir.
func (c *Config) resolvePaths(dir string) {
	c.Data = cmp.Or(c.Data, defaultData)
	paths := []*string{&c.Data}
	for _, t := range []*TLSFiles{c.TLS, c.APITLS} {
		if t != nil {
			paths = append(paths, &t.Cert, &t.Key, &t.CA)
		}
	}
	if c.Auth != nil {
		paths = append(paths, &c.Auth.OperatorTokenFile)
		for i, issuers := 0, c.Auth.issuerList(); i < len(issuers); i++ {
			paths = append(paths, &issuers[i].JWKSFile, &issuers[i].CA, &issuers[i].TokenFile)
		}
	}
	for _, path := range paths {
		if *path != "" && !filepath.IsAbs(*path) {
			*path = absolute(filepath.Join(dir, *path))
		}
	}
}

// pathKind says how to recognize what a path names.
type pathKind struct {
	what  string
	holds func(path string) bool
	same  func(a, b string) bool
}

var (
	dataDirectory = pathKind{"a host's data", holdsData, sameFile}
	plainFile     = pathKind{"a file", isFile, sameContent}
)

func holdsData(dir string) bool {
	_, used := host.OwnerOf(dir)
	return used
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.IsDir()
}

func sameFile(a, b string) bool {
	one, errOne := os.Stat(a)
	two, errTwo := os.Stat(b)
	return errOne == nil && errTwo == nil && os.SameFile(one, two)
}

func sameContent(a, b string) bool {
	one, errOne := configFormat.ReadFile(a)
	two, errTwo := configFormat.ReadFile(b)
	return errOne == nil && errTwo == nil && bytes.Equal(one, two)
}

// shellOnly matches what a shell would expand, and this file does not.
var shellOnly = regexp.MustCompile(`^~[^/]|(^|/)\$[A-Za-z_]`)

var urlPrefix = regexp.MustCompile(`^\w+://`)

func (f *configFile) readPath(key string, path *string, kind pathKind) {
	written, _ := f.Written(key)
	if *path == "" && !strings.Contains(written, "${") {
		return
	}
	if shellOnly.MatchString(written) {
		f.Notef(yamlfile.Ambiguous, key, "%.200q is taken as it is written: write ${NAME} for a variable, "+
			"and ~/ for your own home directory", written)
	}
	if urlPrefix.MatchString(written) {
		f.Notef(yamlfile.Ambiguous, key, "%.200q is taken as a local path, not as a URL: write a local path", written)
	}
	f.expandHome(key, path)
	unset := slices.IndexFunc(f.Findings, func(u yamlfile.Finding) bool {
		return u.Key == key && u.Kind == yamlfile.Unset
	})
	if unset < 0 && *path == written || !kind.holds(written) {
		return
	}
	switch literal := absolute(written); {
	case unset >= 0 || *path == "":
		if unset >= 0 {
			f.Findings = slices.Delete(f.Findings, unset, unset+1)
		}
		f.Notef(yamlfile.Ambiguous, key, "the literal path %s has %s, and is used: stop the host, run `mv %s NEW` "+
			"with an unused path, and write that path here", literal, kind.what, shellQuote(literal))
	case !kind.holds(*path):
		f.Notef(yamlfile.Ambiguous, key, "the literal path %s has %s, and is used in place of %s: "+
			"stop the host, and run `%s`", literal, kind.what, absolute(*path), moveCommand(literal, absolute(*path)))
	case !kind.same(written, *path):
		f.Notef(yamlfile.Wrong, key, "both the literal path %s and %s have %s: move the wrong one away",
			literal, absolute(*path), kind.what)
	default:
		return
	}
	*path = written
}

// expandHome leaves a path as it is if the home directory is unknown.
func (f *configFile) expandHome(key string, path *string) {
	var known bool
	if *path, known = withHome(*path); !known {
		f.Notef(yamlfile.Unset, key, "~ stands for the variable HOME, which is not set: write the whole path")
	}
}

// withHome replaces a leading ~. If the home directory is unknown, it returns the path as it is, and false.
func withHome(path string) (string, bool) {
	if path != "~" && !strings.HasPrefix(path, "~/") {
		return path, true
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return path, false
	}
	return filepath.Join(home, path[1:]), true
}

// flagDirectory replaces the ~ that a shell leaves in --data=~/x, unless the literal directory exists.
func flagDirectory(path string) string {
	if _, err := os.Stat(path); err != nil {
		path, _ = withHome(path)
	}
	return path
}

// moveCommand never moves a directory into one that exists.
func moveCommand(from, to string) string {
	first := "mkdir -p " + shellQuote(filepath.Dir(to))
	if _, err := os.Stat(to); err == nil {
		first = "rmdir " + shellQuote(to)
	}
	return fmt.Sprintf("%s && mv %s %s", first, shellQuote(from), shellQuote(to))
}

func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}

func shellQuote(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }
