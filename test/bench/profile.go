package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime/pprof"
	"strings"
	"time"
)

// profiles are CPU profiles of the load and of the hosts that are being taken.
type profiles struct {
	prefix string
	load   *os.File
	hosts  []*net.TCPConn
}

var notInFileNames = regexp.MustCompile(`[^a-z0-9]+`)

// profilePrefix is how the names of a row's profiles in dir begin. It is empty if dir is.
func profilePrefix(dir, system string, round int, work string) string {
	if dir == "" {
		return ""
	}
	work = notInFileNames.ReplaceAllString(strings.ToLower(strings.ReplaceAll(work, ",", "")), "-")
	return filepath.Join(dir, fmt.Sprintf("%s-round%d-%s", system, round+1, work))
}

// startProfiles begins the files prefix.load.pprof and prefix.hostN.pprof.
//
// A row does not always know how long it will take, so each host is asked for a profile of an hour. Go's handler ends
// the profile early when the request's side of the connection closes, and still sends it.
func startProfiles(prefix string, admins []string) (_ *profiles, err error) {
	p := &profiles{prefix: prefix}
	if p.load, err = os.Create(prefix + ".load.pprof"); err != nil {
		return nil, err
	}
	if err := pprof.StartCPUProfile(p.load); err != nil {
		return nil, errors.Join(err, p.load.Close())
	}
	for _, addr := range admins {
		c, err := net.DialTimeout("tcp", addr, 5*time.Second)
		if err == nil {
			p.hosts = append(p.hosts, c.(*net.TCPConn))
			_, err = fmt.Fprintf(c, "GET /debug/pprof/profile?seconds=3600 HTTP/1.1\r\nHost: %s\r\n\r\n", addr)
		}
		if err != nil {
			return nil, errors.Join(fmt.Errorf("profile of %s: %w", addr, err), p.stop())
		}
	}
	return p, nil
}

// stop ends the profiles and writes them.
func (p *profiles) stop() error {
	var errs []error
	for _, c := range p.hosts {
		errs = append(errs, c.CloseWrite(), c.SetReadDeadline(time.Now().Add(20*time.Second)))
	}
	pprof.StopCPUProfile()
	for i, c := range p.hosts {
		errs = append(errs, saveProfile(c, fmt.Sprintf("%s.host%d.pprof", p.prefix, i+1)), c.Close())
	}
	return errors.Join(append(errs, p.load.Close())...)
}

func saveProfile(c net.Conn, path string) error {
	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return fmt.Errorf("profile of %s: %w", c.RemoteAddr(), err)
	}
	defer res.Body.Close()
	data, err := io.ReadAll(res.Body)
	if err != nil {
		return fmt.Errorf("profile of %s: %w", c.RemoteAddr(), err)
	}
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("profile of %s: %s: %q", c.RemoteAddr(), res.Status, data)
	}
	return os.WriteFile(path, data, 0o644)
}
