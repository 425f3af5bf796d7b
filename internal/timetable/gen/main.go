//go:build generate

// Command gen packs a zoneinfo directory, such as that of Debian's tzdata, into the program's time zone database. Run
// it in the repository's root:
//
//	go run -tags generate ./internal/timetable/gen /usr/share/zoneinfo
package main

import (
	"archive/zip"
	"bytes"
	"errors"
	"log"
	"os"
	"path/filepath"
	"regexp"
)

var (
	versionLine = regexp.MustCompile(`^# version (\d{4}[a-z]+)\n`)
	zoneOrLink  = regexp.MustCompile(`(?m)^(?:Z|L \S+) (\S+)`)
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("name a zoneinfo directory, such as /usr/share/zoneinfo")
	}
	if err := pack(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func pack(dir string) error {
	source, err := os.ReadFile(filepath.Join(dir, "tzdata.zi"))
	if err != nil {
		return err
	}
	version := versionLine.FindSubmatch(source)
	if version == nil {
		return errors.New("tzdata.zi does not begin with its version: use the directory of a released tzdata")
	}
	var packed bytes.Buffer
	archive := zip.NewWriter(&packed)
	for _, match := range zoneOrLink.FindAllStringSubmatch(string(source), -1) {
		data, err := os.ReadFile(filepath.Join(dir, match[1]))
		if err != nil {
			return err
		}
		file, err := archive.Create(match[1])
		if err != nil {
			return err
		}
		if _, err := file.Write(data); err != nil {
			return err
		}
	}
	if err := errors.Join(archive.SetComment(string(version[1])), archive.Close()); err != nil {
		return err
	}
	return os.WriteFile("internal/timetable/zoneinfo.zip", packed.Bytes(), 0o644)
}
