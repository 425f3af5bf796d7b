package node

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/node/yamlfile"
)

var configFormat = yamlfile.Format{MaxBytes: 1 << 20, Page: "docs/reference/config.md"}

// LoadConfig reads and validates a host's file, as ParseConfig does.
func LoadConfig(path string) (Config, error) {
	raw, err := configFormat.ReadFile(path)
	if err != nil {
		return Config{}, fmt.Errorf("read the configuration: %w", err)
	}
	c, err := readConfig(raw, filepath.Dir(path)).result()
	if err != nil {
		return Config{}, fmt.Errorf("%s: %w", path, err)
	}
	return c, nil
}

// ParseConfig decodes and validates a host's YAML text of at most 1 MiB (docs/reference/config.md). Its errors name
// key, line and fix. It fills in variables of the environment, and looks at the disk for paths with ~ or a variable.
// Ambiguous text that the first release has read keeps its meaning, and is named by Config.Warnings.
func ParseConfig(raw []byte) (Config, error) { return readConfig(raw, ".").result() }

func (f *configFile) result() (Config, error) {
	if !f.refused() {
		return f.cfg, nil
	}
	return f.cfg, yamlfile.Join(f.Findings)
}

// configFile is a host's file while it is read. In the end each finding is Wrong, which stops the host, or Ambiguous.
type configFile struct {
	*yamlfile.File
	cfg Config
}

// readConfig reads the text of a file in dir.
func readConfig(raw []byte, dir string) *configFile {
	f := &configFile{}
	f.File = configFormat.Decode(raw, &f.cfg)
	if f.readPaths(); f.cfg.PathsFromFile {
		f.cfg.resolvePaths(dir)
	}
	f.keepReleasedReadings()
	if !f.refused() {
		f.readChoices()
		f.readAdmin()
		f.refuseZeroDurations()
		f.cfg.EnsureDefaults()
		f.noteInvalid(errors.Join(f.cfg.problems()...))
		f.noteDomains()
		f.notePorts()
	}
	slices.SortStableFunc(f.Findings, func(a, b yamlfile.Finding) int { return cmp.Compare(a.Line, b.Line) })
	for _, found := range f.Findings {
		f.cfg.doubts = append(f.cfg.doubts, found.Error())
	}
	return f
}

func (f *configFile) refused() bool {
	return slices.ContainsFunc(f.Findings, func(found yamlfile.Finding) bool { return found.Kind == yamlfile.Wrong })
}

var (
	// laterNumber matches the numbers that the first release did not have. No old file needs them read in doubt.
	laterNumber = regexp.MustCompile(`^(request_budget_bytes$|bounds\.|anti_entropy\.|catch_up\.|stop\.)`)
	hostText    = regexp.MustCompile(`^hosts\[(\d+)\]\.(domain|raft|peer|api)$`)
)

// keepReleasedReadings decides which doubtful values stop the host: all with which the first release did not start.
func (f *configFile) keepReleasedReadings() {
	for i := range f.Findings {
		switch found := &f.Findings[i]; {
		case found.Kind == yamlfile.Unset && f.ranWithLiteral(found.Key):
			found.Kind = yamlfile.Ambiguous
			found.Text += "; the text stays as it is written, because the data directory has run with it"
		case found.Kind == yamlfile.Unset, laterNumber.MatchString(found.Key):
			found.Kind = yamlfile.Wrong
		}
	}
}

// ranWithLiteral reports whether this host may have run with ${…} as the text of a key. A host that has its data takes
// the entries of the other hosts only as hints.
func (f *configFile) ranWithLiteral(key string) bool {
	m := hostText.FindStringSubmatch(key)
	if m == nil {
		return false
	}
	owner, used := host.OwnerOf(cmp.Or(f.cfg.Data, defaultData))
	i, _ := strconv.Atoi(m[1])
	written, _ := f.Written(key)
	if !used || i >= len(f.cfg.Hosts) {
		return false
	}
	if _, _, err := net.SplitHostPort(written); err != nil && m[2] != "domain" {
		return false
	}
	return f.cfg.Hosts[i].ID != f.cfg.Host || m[2] == "domain" && written == owner.Domain
}

// readChoices takes the values that name a choice in any case.
func (f *configFile) readChoices() {
	c := &f.cfg
	c.Profile, c.Log = Profile(strings.ToLower(string(c.Profile))), strings.ToLower(c.Log)
	for i, listener := range c.Insecure {
		c.Insecure[i] = strings.ToLower(listener)
	}
	for i := range c.Hosts {
		h := &c.Hosts[i]
		if h.Role = Role(strings.ToLower(string(h.Role))); strings.EqualFold(h.API, NoAddress) {
			h.API = NoAddress
		}
	}
}

// readAdmin takes the spellings of the admin address that can mean only one thing.
func (f *configFile) readAdmin() {
	text := strings.TrimSpace(f.cfg.Admin)
	if url, ok := strings.CutPrefix(text, "http://"); ok {
		text = strings.TrimSuffix(url, "/")
	}
	if isPort(text) {
		text = "127.0.0.1:" + text
	}
	switch _, port, err := net.SplitHostPort(text); {
	case slices.Contains([]string{"off", "none", "false", "no", "disabled"}, strings.ToLower(text)):
		f.cfg.Admin = "off"
	case text == "" || err == nil && bindable(port):
		f.cfg.Admin = text
	case strings.HasPrefix(text, "https://"):
		f.Notef(yamlfile.Wrong, "admin", "%.80q: the admin listener has no TLS: write HOST:PORT", text)
	default:
		f.Notef(yamlfile.Wrong, "admin", "%.80q is not HOST:PORT: write an address like 127.0.0.1:7191, or off", text)
	}
}

func isPort(text string) bool {
	n, err := strconv.ParseUint(text, 10, 16)
	return err == nil && n > 0
}

// bindable also takes 0 and the name of a service, as a listener does.
func bindable(port string) bool {
	_, err := net.LookupPort("tcp", port)
	return err == nil
}

// refuseZeroDurations refuses a 0 that a reader would take for "off".
func (f *configFile) refuseZeroDurations() {
	for key, d := range f.cfg.AntiEntropy.durations() {
		if _, set := f.Written("anti_entropy." + key); set && d == 0 {
			f.Notef(yamlfile.Wrong, "anti_entropy."+key, "0s: %s", useDuration)
		}
	}
	for key, d := range map[string]time.Duration{
		"stop.wait_for_copy": f.cfg.Stop.WaitForCopy, "catch_up.ready_within": f.cfg.CatchUp.ReadyWithin,
	} {
		if _, set := f.Written(key); set && d == 0 {
			f.Notef(yamlfile.Wrong, key, "0s: %s", useWait)
		}
	}
	if _, set := f.Written("repair_after"); set && f.cfg.RepairAfter == 0 { // It may mean "at once" or "never".
		f.Notef(yamlfile.Wrong, "repair_after", "0s: %s", useRepairAfter)
	}
}

// noteDomains names failure domains that count as two, but look like one.
func (f *configFile) noteDomains() {
	first := map[string]HostConfig{}
	for i, h := range f.cfg.Hosts {
		looks := strings.ToLower(strings.Join(strings.Fields(h.Domain), ""))
		if other, seen := first[looks]; !seen {
			first[looks] = h
		} else if other.Domain != h.Domain {
			f.Notef(yamlfile.Ambiguous, fmt.Sprintf("hosts[%d].domain", i), "%.80q and %.80q of host %d differ only "+
				"by case or spaces, but count as two failure domains, so both copies may be in one place: "+
				"spell them alike, or give them different names", h.Domain, other.Domain, other.ID)
		}
	}
}

// notePorts names the addresses that pass for HOST:PORT but have no port number.
func (f *configFile) notePorts() {
	for i, h := range f.cfg.Hosts {
		for _, a := range (Listen{h.API, h.Raft, h.Peer}).keyed() {
			if _, port, err := net.SplitHostPort(a.addr); err == nil && port != "" && port != "0" && !isPort(port) {
				f.Notef(yamlfile.Ambiguous, fmt.Sprintf("hosts[%d].%s", i, a.key),
					"%.80q has no port from 1 to 65535: write HOST:PORT", a.addr)
			}
		}
	}
}

var leadingKey = regexp.MustCompile(`^[a-z_]+(\[\d+\])?(\.[a-z_]+(\[\d+\])?)*`)

// noteInvalid adds the lines to the problems that err joins. Each problem begins with its key.
func (f *configFile) noteInvalid(err error) {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		for _, err := range joined.Unwrap() {
			f.noteInvalid(err)
		}
	} else if err != nil {
		f.noteText(yamlfile.Wrong, err.Error())
	}
}

func (f *configFile) noteText(kind yamlfile.Kind, text string) {
	key := leadingKey.FindString(text)
	if key == "api" || key == "raft" || key == "peer" { // a listener
		self := slices.IndexFunc(f.cfg.Hosts, func(h HostConfig) bool { return h.ID == f.cfg.Host })
		if _, set := f.Written("listen." + key); set {
			key = "listen." + key
		} else {
			key = fmt.Sprintf("hosts[%d].%s", self, key)
		}
	}
	f.Findings = append(f.Findings, yamlfile.Finding{Kind: kind, Line: f.Line(key), Key: key, Text: text})
}
