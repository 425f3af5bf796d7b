package node

import (
	"bytes"
	"cmp"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
	"gopkg.in/yaml.v3"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/internal/fleettest"
)

// configWith returns goodConfig with texts replaced in pairs. Its first host is in line 5.
func configWith(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(goodConfig) }

// plus returns goodConfig with more text, which begins in line 8.
func plus(text string) string { return goodConfig + text + "\n" }

func TestConfigAsPeopleWriteIt(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, value := range map[string]string{
		"HOME": "/home/ada", "ID": "1", "NAME": "b.example", "EMPTY": "", "TRICK": "x\nlog: debug # ${ID}",
	} {
		t.Setenv(name, value)
	}
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(goodConfig)
	require.NoError(t, err)
	data := func(path string) func(*Config) { return func(c *Config) { c.Data = path } }
	admin := func(addr string) func(*Config) { return func(c *Config) { c.Admin = addr } }
	low := func(n uint64) func(*Config) { return func(c *Config) { c.LowSpaceBytes = n } }
	domains := func(c *Config) { c.Hosts[0].Domain, c.Hosts[1].Domain = "rack-x", "Rack-X" }
	for _, tc := range []struct {
		text    string
		want    func(*Config) // changes goodConfig into the result
		warning string
		refusal string
	}{
		{text: "\ufeff" + goodConfig},
		{text: utf16},
		{text: configWith("\n", "\r\n")},
		{text: "---" + plus("---\n# nothing\n...")},

		{text: "x-note: &note {any: thing}\n" + goodConfig},
		{text: configWith("full", "FULL", "witness", "Witness")},
		{text: plus("profile: Many-Shards\nlog: WARN\ninsecure: [Admin]"), want: func(c *Config) {
			c.Profile, c.Log, c.Insecure = ProfileManyShards, "warn", []string{"admin"}
		}},

		{text: configWith("./d", "~/tierq"), want: data("/home/ada/tierq")},
		{text: configWith("./d", `"~"`), want: data("/home/ada")},
		{text: configWith("./d", "./~/d"), want: data("./~/d")},
		{text: configWith("./d", "${HOME}/tierq"), want: data("/home/ada/tierq")},
		{text: configWith("./d", "${TIERQ_NONE:-~/q}"), want: data("/home/ada/q")},
		{text: configWith("./d", "a$${HOME}"), want: data("a${HOME}")},
		{text: configWith("./d", "${TRICK}"), want: data("x\nlog: debug # ${ID}")},
		{text: configWith("./d", "~"), want: data("tierq-data"), warning: "line 3: data: a bare ~ means no value"},
		{text: configWith("./d", "$HOME/q"), want: data("$HOME/q"), warning: "line 3: data: .* write \\${NAME}"},
		{text: configWith("./d", "${TIERQ_NONE}/q"), refusal: "line 3: data: the variable TIERQ_NONE is not set"},
		{text: configWith("./d", "${EMPTY}/q"), refusal: "line 3: data: the variable EMPTY is not set, or is empty"},
		{text: configWith("./d", "${HOME/q"), refusal: `line 3: data: .* write \${NAME} or`},
		{text: configWith("host: 1", "host: ${ID}", "domain: a", "domain: ${TIERQ_NONE:-a}")},
		{text: configWith("127.0.0.1:6", "${NAME}:${TIERQ_NONE:-6}"),
			want: func(c *Config) { c.Hosts[1].API = "b.example:6" }},
		{text: configWith("domain: a", "domain: ${TIERQ_NONE}"), refusal: `line 5: hosts\[0\].domain: the variable`},
		{text: plus("low_space_bytes: ${EMPTY:-}")},
		{text: plus("tls: {cert: ~/c, key: ${HOME}/k, ca: ca}"),
			want: func(c *Config) { c.TLS = &TLSFiles{Cert: "/home/ada/c", Key: "/home/ada/k", CA: "ca"} }},

		{text: plus("---\ncolour: red"), warning: "line 8: a second YAML document is not read"},
		{text: plus("---\n[not: closed"), warning: `line \d+: a second YAML document`},
		{text: plus("low_space_bytes: 1.5"), want: low(1),
			warning: "line 8: low_space_bytes: 1.5 is not a whole .* 1.5GiB"},
		{text: plus("low_space_bytes: 5.000"), want: low(5), warning: "line 8: low_space_bytes: 5.000 is not a whole"},
		{text: plus("low_space_bytes: 0100"), want: low(64),
			warning: "line 8: low_space_bytes: 0100, .* as 64, .* octal"},
		{text: plus(`low_space_bytes: "0100"`), refusal: "line 8: low_space_bytes: .* octal"},
		{text: plus("bounds: {max_groups: 0100}"), refusal: "line 8: bounds.max_groups: .* octal"},
		{text: configWith("domain: a", "domain: rack-x", ":6}", ":6, domain: Rack-X}"), want: domains,
			warning: `line 6: hosts\[1\].domain: "Rack-X" and "rack-x" of host 1 differ only by case or spaces`},
		{text: configWith(":6}", `:6, domain: "a "}`), want: func(c *Config) { c.Hosts[1].Domain = "a " },
			warning: `line 6: hosts\[1\].domain: "a " and "a"`},

		{text: configWith("host: 1", `host: "1"`, "id: 2", "id: '02'")},
		{text: plus("low_space_bytes: 1GiB"), want: low(1 << 30)},
		{text: plus("low_space_bytes: 1 GB"), want: low(1e9)},
		{text: plus("low_space_bytes: 1,000,000"), want: low(1e6)},
		{text: plus("low_space_bytes: 1e+06"), want: low(1e6)},
		{text: plus("low_space_bytes: -1"), refusal: `line 8: low_space_bytes: "-1" is not a size`},
		{text: plus("bounds: {max_leases: 5e9}"), refusal: "line 8: bounds.max_leases: .* at most 4294967295"},
		{text: plus("anti_entropy: {scrub_interval: 7d}"),
			want: func(c *Config) { c.AntiEntropy.ScrubInterval = 168 * time.Hour }},
		{text: plus("catch_up: {bytes_per_second: 64MiB}"),
			want: func(c *Config) { c.CatchUp.BytesPerSecond = 64 << 20 }},
		{text: plus("insecure: api"), want: func(c *Config) { c.Insecure = []string{"api"} }},
		{text: plus("insecure: api, admin"), refusal: `line 8: insecure: "api, admin": .* \[api, admin\]`},
		{text: plus(`auth: {required: "true"}`), want: func(c *Config) { c.Auth = &AuthConfig{Required: true} }},
		{text: plus("auth: {required: maybe}"), refusal: `line 8: auth.required: "maybe": write true or false`},
		{text: plus("auth: true"), refusal: "line 8: auth: use a mapping with keys such as `required`"},
		{text: plus("log: [info]"), refusal: "line 8: log: write one value"},

		{text: plus("admin: none"), want: admin("off")},
		{text: plus("admin: false"), want: admin("off")},
		{text: plus("admin: 7192"), want: admin("127.0.0.1:7192")},
		{text: plus("admin: http://localhost:7192/"), want: admin("localhost:7192")},
		{text: plus("admin: http://10.0.0.1:7192"), refusal: `line 8: admin: 10.0.0.1:7192 is not a loopback`},
		{text: plus("admin: https://localhost:7192"), refusal: "line 8: admin: .* has no TLS"},
		{text: plus("admin: true"), refusal: `line 8: admin: "true" is not HOST:PORT: .* or off`},
		{text: plus("admin: localhost:71910"), refusal: `line 8: admin: .* is not HOST:PORT`},

		{text: "", refusal: "^the file is empty: docs/reference/config.md lists the keys$"},
		{text: "# later\n", refusal: "^the file is empty"},
		{text: plus("#" + strings.Repeat("-", 1<<20)), refusal: "^the file is larger than 1MiB"},
		{text: plus("# caf\xe9"), refusal: "line 8: .* save the file as UTF-8"},
		{text: configWith("  - {id: 2", "\t- {id: 2"), refusal: "line 6: .* not with tabs"},
		{text: configWith("127.0.0.1:4", "[::1]:4"), refusal: "line 6: .* quote an IPv6 address"},
		{text: configWith("host: 1", "host:\u00a01"), refusal: "line 2: .* no-break space"},
		{text: "```yaml" + plus("```"), refusal: "line 1: .* remove the Markdown fence"},
		{text: plus("colour: red"), refusal: `^unknown key "colour" at line 8`},
		{text: plus("lowSpaceBytes: 1"), refusal: "at line 8: write low_space_bytes"},
		{text: plus("auth.required: true"), refusal: "at line 8: indent the rest of the key below `auth:`"},
		{text: plus("host: 2"), refusal: "line 8: host: the key is already defined at line 2"},
		{text: configWith("role: witness", "role: fill"),
			refusal: `line 7: hosts\[2\].role: "fill": use full or witness`},
		{text: configWith("127.0.0.1:5", "b"), refusal: `line 6: hosts\[1\].peer: "b" is not HOST:PORT`},
		{text: configWith("127.0.0.1:3", "10.0.0.1:3"), refusal: `line 5: api: 10.0.0.1:3 is not a loopback`},
		{text: configWith("127.0.0.1:6", "http://b"), want: func(c *Config) { c.Hosts[1].API = "http://b" },
			warning: `line 6: hosts\[1\].api: "http://b" has no port`},
	} {
		name := fmt.Sprintf("%.400q", tc.text)
		got, err := ParseConfig([]byte(tc.text))
		if tc.refusal != "" {
			assert.Regexp(t, tc.refusal, err, name)
			assert.NotRegexp(t, `unmarshal|!!|uint|\[\]string|node\.`, err, name)
			continue
		}
		want, _ := ParseConfig([]byte(goodConfig))
		if tc.want != nil {
			tc.want(&want)
		}
		assert.NoError(t, err, name)
		assert.Regexp(t, cmp.Or(tc.warning, "^$"), strings.Join(got.Warnings(), "\n"), name)
		got.doubts = nil
		assert.Equal(t, want, got, name)
	}
}

func writeAt(t *testing.T, path, content string) {
	require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
}

func TestLiteralPathsOfTheFirstReleaseAreStillUsed(t *testing.T) {
	for _, tc := range []struct{ yaml, written, inside string }{
		{"data: %s", "~/it's", "identity.json"},
		{"data: %s", "${HOME}/it's", "wal"},
		{"auth: {required: true, operator_token_file: %q}", "~/it's", ""},
		{"api_tls: {cert: c, key: %q}", "${HOME}/it's", ""},
	} {
		home := filepath.Join(t.TempDir(), "home")
		t.Chdir(t.TempDir())
		expanded := filepath.Join(home, "it's")
		read := func(home string) (Config, string, error) {
			t.Setenv("HOME", home)
			c, err := ParseConfig([]byte(configWith("data: ./d", fmt.Sprintf(tc.yaml, tc.written))))
			switch {
			case c.Auth != nil:
				return c, c.Auth.OperatorTokenFile, err
			case c.APITLS != nil:
				return c, c.APITLS.Key, err
			}
			return c, c.Data, err
		}
		_, _, err := read("")
		require.ErrorContains(t, err, "HOME")

		writeAt(t, filepath.Join(tc.written, tc.inside), "old")
		var warning string
		for _, home := range []string{"", home} {
			c, path, err := read(home)
			require.NoError(t, err)
			require.Equal(t, tc.written, path)
			require.Len(t, c.Warnings(), 1)
			warning = c.Warnings()[0]
			require.Regexp(t, "^line 3: .* the literal path /.*mv ", warning)
		}

		move := regexp.MustCompile("`(.*)`").FindStringSubmatch(warning)[1]
		require.NoError(t, exec.CommandContext(t.Context(), "sh", "-c", move).Run(), move)
		require.FileExists(t, filepath.Join(expanded, tc.inside))
		c, path, err := read(home)
		require.NoError(t, err)
		require.Equal(t, expanded, path)
		require.Empty(t, c.Warnings())

		writeAt(t, filepath.Join(tc.written, tc.inside), "another")
		_, _, err = read(home)
		require.ErrorContains(t, err, "both the literal path "+absolute(tc.written)+" and "+expanded)
	}
}

func TestALiteralDomainOfTheFirstReleaseStillStarts(t *testing.T) {
	fleettest.Run(t, testALiteralDomainOfTheFirstReleaseStillStarts)
}

func testALiteralDomainOfTheFirstReleaseStillStarts(t *testing.T) {
	d, _ := devFleet(t, func(c *Config) {
		c.Hosts = slices.Clone(c.Hosts)
		c.Hosts[0].Domain = "${TIERQ_ZONE_A}"
	})
	dir := d.Nodes[0].cfg.Data
	fleettest.Await(t, func() bool {
		owner, _ := host.OwnerOf(dir)
		return owner == host.Owner{HostID: 1, Domain: "${TIERQ_ZONE_A}"}
	})

	c, err := ParseConfig([]byte(configWith("./d", dir, "domain: a", "domain: '${TIERQ_ZONE_A}'",
		":6}", ":6, domain: '${TIERQ_ZONE_B}'}")))
	require.NoError(t, err)
	require.Equal(t, "${TIERQ_ZONE_A}", c.Self().Domain)
	require.Len(t, c.Warnings(), 2)
	_, err = ParseConfig([]byte(configWith("./d", dir, "domain: a", "domain: '${TIERQ_ZONE_C}'")))
	require.ErrorContains(t, err, "TIERQ_ZONE_C is not set", "a forgotten variable must not change the domain")
}

// FuzzParseConfig also checks that a file that package yaml reads into a valid Config keeps its meaning.
func FuzzParseConfig(f *testing.F) {
	for _, more := range []string{
		"", "low_space_bytes: 0x10", "low_space_bytes: -1.5", "insecure: [api, ~]\n---\na", "auth: {required: on}",
		"tls: &t {cert: c, key: k, ca: !!binary YQ==}\napi_tls: {<<: [*t], key: l}", "insecure: [${A:-api}]",
		"tls: &t {<<: *t}", "admin: ':0'\ninsecure: admin",
	} {
		f.Add([]byte(plus(more)))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		got, err := ParseConfig(raw)
		var want Config
		released := yaml.NewDecoder(bytes.NewReader(raw))
		released.KnownFields(true)
		if released.Decode(&want) != nil {
			return
		}
		want.EnsureDefaults()
		later := want.RequestBudgetBytes != 0 || bytes.Contains(raw, []byte("bounds")) ||
			bytes.Contains(raw, []byte("anti_entropy")) || bytes.Contains(raw, []byte("catch_up"))
		_, port, noPort := net.SplitHostPort(want.Admin)
		listens := want.Admin == "off" || noPort == nil && bindable(port) && !strings.ContainsAny(want.Admin, " \t\n/")
		expands := strings.ContainsAny(fmt.Sprint(want, want.TLS, want.APITLS, want.Auth), "$~")
		if want.Validate() == nil && listens && !later && !expands {
			require.NoError(t, err)
			got.doubts = nil
			require.Equal(t, want, got)
		}
	})
}
