package timetable

import (
	"archive/zip"
	"cmp"
	_ "embed"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // The variable TZ needs this copy in a container without a database.
)

// zoneinfo is IANA's time zone database, which is in the public domain. The archive's comment is the version. The
// compiler's copy can be a year older, and has no version that a program could read.
//
//go:embed zoneinfo.zip
var zoneinfo string

const builtInSource = "built in"

var (
	builtIn = sync.OnceValue(func() *zip.Reader {
		archive, err := zip.NewReader(strings.NewReader(zoneinfo), int64(len(zoneinfo)))
		if err != nil {
			panic("BUG: zoneinfo.zip: " + err.Error())
		}
		return archive
	})
	chosen = sync.OnceValue(func() Database { return chooseDatabase(os.Getenv("ZONEINFO"), "/usr/share/zoneinfo") })

	zoneName    = regexp.MustCompile(`^[A-Z][\w+-]*(/[\w+-]+)*$`)
	versionLine = regexp.MustCompile(`^# version (\d{4}[a-z]+)`)
)

// Database names a time zone database.
type Database struct {
	Version string // such as 2026f, or "unknown"
	Source  string // a path, or "built in"
}

// Zones returns the database of this process: the one that ZONEINFO names, or else the newer of the machine's and the
// program's.
func Zones() Database { return chosen() }

func chooseDatabase(named, machine string) Database {
	if _, err := os.Stat(named); err == nil {
		return Database{cmp.Or(versionIn(named), "unknown"), named}
	}
	if version := versionIn(machine); version > builtIn().Comment {
		return Database{version, machine}
	}
	return Database{builtIn().Comment, builtInSource}
}

// versionIn returns the version of a zoneinfo directory; "" if it cannot be read.
func versionIn(dir string) string {
	source, _ := os.ReadFile(filepath.Join(dir, "tzdata.zi"))
	if match := versionLine.FindSubmatch(source); match != nil {
		return string(match[1])
	}
	return ""
}

// yearOf returns the year of a version; 0 if that is unknown.
func yearOf(version string) int {
	year, _ := strconv.Atoi(version[:min(len(version), 4)])
	return year
}

// IsOld reports whether a whole calendar year has passed since the database was released.
func (d Database) IsOld(now time.Time) bool {
	year := yearOf(d.Version)
	return year != 0 && now.UTC().Year() > year+1
}

func (d Database) load(name string) (*time.Location, error) {
	if d.Source == builtInSource && name != "UTC" {
		if data, err := fs.ReadFile(builtIn(), name); err == nil {
			return time.LoadLocationFromTZData(name, data)
		}
	}
	return time.LoadLocation(name) // reads ZONEINFO, and then the machine's files
}

// LoadZone finds a zone of the time zone database. It refuses a host's local zone, which another host may not share.
func LoadZone(name string) (*time.Location, error) {
	zone, err := Zones().load(name)
	if err != nil || name == "Local" || name != "" && !zoneName.MatchString(name) {
		return nil, fmt.Errorf("zone: %.64q is not in the time zone database: use a name such as Europe/Berlin or UTC",
			name)
	}
	return zone, nil
}
