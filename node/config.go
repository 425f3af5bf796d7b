package node

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"go.uber.org/zap/zapcore"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/address"
	"github.com/tierq/tierq/node/internal/fleet"
)

// Role is what a host does for its shards.
type Role string

const (
	// RoleFull holds state, serves queues, and votes.
	RoleFull Role = "full"
	// RoleWitness votes on metadata only; it has no state store and no queue listener.
	RoleWitness Role = "witness"
)

// HostConfig describes one host of the fleet. Every host's file lists all of them, and equally.
type HostConfig struct {
	// ID names the host for ever, from 1.
	ID uint64 `yaml:"id"`
	// Role is full or witness.
	Role Role `yaml:"role"`
	// Raft and Peer are the addresses at which the other hosts reach its Raft transport and peer API. Port 0 lets
	// a single server choose.
	Raft string `yaml:"raft"`
	Peer string `yaml:"peer"`
	// API is the address that clients are sent to, or NoAddress; full hosts only. Port 0 is any free port.
	API string `yaml:"api"`
	// Domain is the failure domain: two voters of one shard are never in the same one. Defaults to the host id.
	Domain string `yaml:"domain"`
}

// Profile says what a host is tuned for.
type Profile string

const (
	// ProfileDefault replaces a lost leader within a second.
	ProfileDefault Profile = "default"
	// ProfileManyShards lets idle shards cost less CPU, and replaces a lost leader within four seconds (docs/reference/config.md#profiles).
	ProfileManyShards Profile = "many-shards"
)

// TLSFiles names PEM files, which are followed: a new certificate needs no restart. Paths are relative to the working directory.
type TLSFiles struct {
	// Cert is the certificate, then the intermediate ones; Key its private key.
	Cert string `yaml:"cert"`
	Key  string `yaml:"key"`
	// CA are the roots that the other side's certificate is checked against.
	CA string `yaml:"ca"`
}

// AuthConfig says who may call the API of this host. All hosts of a fleet are configured alike.
type AuthConfig struct {
	// Required refuses calls without a token. Off, every caller is an operator, of the default tenant unless the call names another.
	Required bool `yaml:"required"`
	// OperatorTokenFile holds the token of an operator, with which the first others are made; the file is followed.
	OperatorTokenFile string `yaml:"operator_token_file"`
	// Issuers are those whose JWTs count as tokens. The pointer keeps AuthConfig comparable.
	Issuers *[]IssuerConfig `yaml:"issuers,omitempty"`
}

// Config is one host's YAML file. Per process: a change needs a restart. An unknown key is refused.
type Config struct {
	// Host is this host's id; it must be in Hosts.
	Host uint64 `yaml:"host"`
	// Data is the directory that holds everything of this host.
	Data string `yaml:"data"`
	// PathsFromFile makes LoadConfig resolve relative paths from the file's directory, not from the working directory.
	PathsFromFile bool `yaml:"paths_from_file,omitempty"`
	// Hosts lists the fleet.
	Hosts []HostConfig `yaml:"hosts"`
	// Listen is what this host binds, if not its addresses in Hosts.
	Listen Listen `yaml:"listen,omitempty"`
	// Single lets the host run alone, with one copy of each message. Hosts then lists only this host, or is left out.
	Single bool `yaml:"single"`
	// Admin is the listener of /metrics, /healthz, /readyz, /stats and pprof. Defaults to 127.0.0.1:7191; "off" for none.
	Admin string `yaml:"admin"`
	// TLS protects the ports between hosts, raft and peer: each side shows its certificate. All hosts have it, or none.
	TLS *TLSFiles `yaml:"tls"`
	// TLSRequireHostIDs refuses certificates of `tls` that do not name the host by a URI, tierq:///HOST or tierq://FLEET/HOST. One that names
	// another host is refused anyhow.
	TLSRequireHostIDs bool `yaml:"tls_require_host_ids"`
	// APITLS protects the API port. With a CA, clients must show a certificate that it has signed.
	APITLS *TLSFiles `yaml:"api_tls"`
	// Auth says whether clients need tokens.
	Auth *AuthConfig `yaml:"auth"`
	// Trail names the queue that records admin acts.
	Trail TrailConfig `yaml:"trail,omitempty"`
	// Insecure names the listeners that may bind other than loopback without TLS: any of api, raft, peer, admin.
	Insecure []string `yaml:"insecure"`
	// BrowserAllow lists further host names and origins from which a browser may call the listeners without tokens.
	BrowserAllow []string `yaml:"browser_allow"`
	// ForwardConsumers makes this host serve every consumer from all homes, as if its calls had set `forward`.
	ForwardConsumers bool `yaml:"forward_consumers"`
	// LowSpaceBytes is the free space of the data directory's disk below which publishes are refused with 0x4004 while
	// consumers go on. Defaults to 1 GiB.
	LowSpaceBytes uint64 `yaml:"low_space_bytes"`
	// MaxLogBytes bounds the entries in the host's Raft log. Defaults to an eighth of the data directory's disk, at
	// most 2 GiB. Must be at least 4 MiB.
	MaxLogBytes uint64 `yaml:"max_log_bytes"`
	// NoBodyReferences makes this host write every message body into its store at once. By default a body stays in the
	// Raft log for its first minutes, and the store refers to it.
	NoBodyReferences bool `yaml:"no_body_references,omitempty"`
	// MemoryBytes is the memory that the host may use, from which it sizes its caches and budgets. Run defaults to the
	// least of GOMEMLIMIT, the cgroup's limit and the machine's memory, and also keeps the whole process within the
	// figure. Open defaults to the largest sizes, and changes nothing of the process. Must be in [128 MiB, 1 PiB].
	MemoryBytes uint64 `yaml:"memory_bytes,omitempty"`
	// RequestBudgetBytes bounds the requests that the API holds at once; one tenant gets a quarter. Forwarded calls and
	// answers each have as much again. Defaults to 1/32 of the host's memory, at most 256 MiB, of which one tenant gets
	// up to 64 MiB. Must be in [64 MiB, 1 TiB].
	RequestBudgetBytes int `yaml:"request_budget_bytes"`
	// Bounds limit the leases, streams and groups of all tenants together.
	Bounds Bounds `yaml:"bounds"`
	// AntiEntropy schedules the comparisons of replicas, and the scrub.
	AntiEntropy AntiEntropy `yaml:"anti_entropy"`
	// CatchUp bounds the fetches of replicas that the log no longer reaches.
	CatchUp CatchUp `yaml:"catch_up"`
	// RepairAfter is the silence after which a host's replicas are made anew on other hosts. The fleet goes by the
	// longest time in the files of its hosts. Defaults to 0: never. Must otherwise be in [5s, 720h].
	RepairAfter time.Duration `yaml:"repair_after,omitempty"`
	// Stop says what the host waits for before it stops.
	Stop StopConfig `yaml:"stop,omitempty"`
	// Cold says when idle partitions stop until their next use.
	Cold ColdConfig `yaml:"cold,omitempty"`
	// Profile is what the host is tuned for: default or many-shards; the same on all hosts. Defaults to default.
	Profile Profile `yaml:"profile"`
	// NoSleep keeps the heartbeats of idle partitions going, in every partition with a replica on this host.
	NoSleep bool `yaml:"no_sleep"`
	// NoConsole turns off the web page at /console/, and the history that the host keeps for the page.
	NoConsole bool `yaml:"no_console"`
	// SQS tunes the API of Amazon SQS, which every full host serves on its API port.
	SQS SQSConfig `yaml:"sqs"`
	// Log is the least level that is logged: debug, info, warn or error. Defaults to info.
	Log string `yaml:"log"`

	// Version is the program's, as it is shown to operators; not part of the file.
	Version string `yaml:"-"`

	doubts []string // what is ambiguous in the file

	dev bool // the host is one of `tierq dev` or of nodetest

	memory processMemory // set by Run

	wall func() time.Time // nil: the machine's; a test's

	// growthAt, if not nil, is called by a test's host that drives a growth, at each of its steps.
	growthAt fleet.GrowthHook
}

const defaultData = "tierq-data"

const useRepairAfter = "use 5s to 30d, such as 30m, or leave the key out to repair nothing"

// EnsureDefaults fills what the file left out.
func (c *Config) EnsureDefaults() {
	if c.Data == "" {
		c.Data = defaultData
	}
	if c.Log == "" {
		c.Log = "info"
	}
	if c.Profile == "" {
		c.Profile = ProfileDefault
	}
	c.defaultSingle()
	if c.Admin == "" {
		c.Admin = defaultBeside(c.Bound().API, singleAdmin)
	}
	for i := range c.Hosts {
		h := &c.Hosts[i]
		if h.Role == "" {
			h.Role = RoleFull
		}
		if h.Domain == "" {
			h.Domain = strconv.FormatUint(h.ID, 10)
		}
	}
}

// Validate joins every problem of the configuration; each names the key, the fix and the field.
func (c *Config) Validate() error {
	problems := c.problems()
	for i, p := range problems {
		problems[i] = withField(p)
	}
	return errors.Join(problems...)
}

// problems lists what is wrong. Each problem begins with its key in the file.
func (c *Config) problems() []error {
	var problems []error
	bad := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	if _, err := zapcore.ParseLevel(c.Log); err != nil {
		bad("log: %q is not a level: use debug, info, warn or error", c.Log)
	}
	if c.Profile != ProfileDefault && c.Profile != ProfileManyShards {
		bad("profile: %q: use default or many-shards", c.Profile)
	}
	if err := validateRequestBudget(c.RequestBudgetBytes); err != nil {
		bad("%w", err)
	}
	if err := validateMemory(c.MemoryBytes); err != nil {
		bad("%w", err)
	}
	if c.MaxLogBytes != 0 && c.MaxLogBytes < host.LeastLogBytes {
		bad("max_log_bytes: %d is too small: use at least 4MiB, or leave the key out", c.MaxLogBytes)
	}
	if c.RepairAfter != 0 && (c.RepairAfter < host.LeastRepairAfter || c.RepairAfter > host.MostRepairAfter) {
		bad("repair_after: %v: %s", c.RepairAfter, useRepairAfter)
	}
	if len(c.Hosts) == 0 {
		bad("hosts: list every host of the fleet with id, role, raft, peer and api")
	}
	if len(c.Hosts) > catalog.MaxHosts {
		bad("hosts: %d hosts: a fleet has at most %d, so use several fleets", len(c.Hosts), catalog.MaxHosts)
	}
	seen, used := map[uint64]bool{}, map[string]uint64{}
	full := 0
	for i, h := range c.Hosts {
		if h.ID == 0 {
			bad("hosts[%d].id: host ids begin at 1", i)
		}
		if seen[h.ID] {
			bad("hosts[%d].id: host %d is listed twice", i, h.ID)
		}
		seen[h.ID] = true
		if h.Role != RoleWitness { // A misspelt role is one problem, not two.
			full++
		}
		for _, p := range h.problems() {
			bad("hosts[%d].%s", i, p)
		}
		for _, a := range []string{h.Raft, h.Peer, address.Told(h.clientAddr())} {
			if other, ok := used[a]; ok && a != "" && !anyPort(a) {
				bad("hosts[%d]: address %s is already used by host %d", i, a, other)
			}
			used[a] = h.ID
		}
	}
	problems = append(problems, c.sizeProblems(full)...)
	if c.Host == 0 {
		bad("host: this host's id is missing")
	} else if !seen[c.Host] && len(c.Hosts) > 0 {
		bad("host: %d is not in hosts", c.Host)
	} else {
		problems = append(problems, c.bindProblems()...)
	}
	problems = append(problems, c.tlsProblems()...)
	problems = append(problems, c.AntiEntropy.problems()...)
	problems = append(problems, c.CatchUp.problems()...)
	problems = append(problems, c.Stop.problems()...)
	problems = append(problems, c.Cold.problems()...)
	problems = append(problems, c.SQS.problems()...)
	_, ofIssuers := c.Auth.checkedIssuers()
	problems = slices.Concat(problems, ofIssuers, c.trailProblems())
	if _, err := c.browserPolicy(); err != nil {
		problems = append(problems, err)
	}
	return problems
}

func (h *HostConfig) problems() []string {
	var out []string
	addr := func(key, a string) {
		if _, port, err := net.SplitHostPort(a); err != nil || port == "" {
			out = append(out, fmt.Sprintf("%s: %q is not HOST:PORT", key, a))
		}
	}
	addr("raft", h.Raft)
	addr("peer", h.Peer)
	if len(h.Domain) > catalog.MaxDomainBytes {
		out = append(out, fmt.Sprintf("domain: %d bytes: use at most %d", len(h.Domain), catalog.MaxDomainBytes))
	}
	switch h.Role {
	case RoleFull:
		if h.API != NoAddress {
			addr("api", h.API)
		}
	case RoleWitness:
		if h.API != "" {
			out = append(out, "api: a witness has no queue listener: remove it")
		}
	default:
		out = append(out, fmt.Sprintf("role: %q: use full or witness", h.Role))
	}
	return out
}

// tlsProblems names what is missing; the files are read when the host is opened.
func (c *Config) tlsProblems() []error {
	var problems []error
	need := func(key, path, what string) {
		if path == "" {
			problems = append(problems, fmt.Errorf("%s is missing: name the PEM file of %s", key, what))
		}
	}
	if t := c.TLS; t != nil {
		need("tls.cert", t.Cert, "this host's certificate")
		need("tls.key", t.Key, "its private key")
		need("tls.ca", t.CA, "the CA that signs the certificates of all hosts")
	}
	if t := c.APITLS; t != nil {
		need("api_tls.cert", t.Cert, "the certificate that clients are shown")
		need("api_tls.key", t.Key, "its private key")
		if c.Self().Role == RoleWitness {
			problems = append(problems, errors.New("api_tls: a witness has no queue listener: remove it"))
		}
	}
	return problems
}

// Warnings lists what does not stop the host, but is probably not meant. Each names the key and the fix.
func (c *Config) Warnings() []string { return slices.Concat(c.doubts, c.valueWarnings()) }

// Self is this host's entry; the zero value if it is missing.
func (c *Config) Self() HostConfig {
	for _, h := range c.Hosts {
		if h.ID == c.Host {
			return h
		}
	}
	return HostConfig{}
}

// Bounds limit what all tenants together hold on a host (docs/operate/quotas.md). 0 is the default. All full hosts
// of a fleet are configured alike.
type Bounds struct {
	// MaxLeases bounds the messages that homes on the host have handed out. Defaults to 300,000.
	MaxLeases uint32 `yaml:"max_leases"`
	// MaxStreams bounds open streams and waiting receives. Defaults to 12,000.
	MaxStreams uint32 `yaml:"max_streams"`
	// MaxGroups bounds the groups of the host's replicas; a group counts once in each partition. Defaults to 300,000.
	MaxGroups uint32 `yaml:"max_groups"`
}
