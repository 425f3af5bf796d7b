package fleetdir

import (
	"crypto/x509"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node"
)

var twoAndOne = Hosts{Full: []string{"Q1.example", "10.0.0.2:8000"}, Witnesses: []string{"q3"}, SANs: []string{"lb"}}

func create(t *testing.T) Dir {
	d := Dir(filepath.Join(t.TempDir(), "it's a fleet"))
	_, err := d.Create(twoAndOne, time.Now())
	require.NoError(t, err)
	return d
}

func contents(t *testing.T, root string) map[string]string {
	all := map[string]string{}
	require.NoError(t, fs.WalkDir(os.DirFS(root), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			var raw []byte
			raw, err = os.ReadFile(filepath.Join(root, name))
			all[name] = string(raw)
		}
		return err
	}))
	return all
}

func load(t *testing.T, d Dir, folder string) *node.Config {
	cfg, findings, err := node.CheckConfig(d.Path("hosts", folder, "host.yaml"))
	require.NoError(t, err)
	for _, f := range findings {
		require.Equal(t, "data", f.Key, f.Text) // This machine may have a host of its own.
	}
	return cfg
}

func verify(t *testing.T, d Dir, folder, roots, name string, now time.Time) error {
	chain, err := readCertificates(d.Path("hosts", folder, "host.pem"))
	require.NoError(t, err)
	pool := x509.NewCertPool()
	require.True(t, pool.AppendCertsFromPEM([]byte(roots)))
	_, err = chain[0].Verify(x509.VerifyOptions{Roots: pool, DNSName: name, CurrentTime: now})
	return err
}

func TestCreate(t *testing.T) {
	d := create(t)
	all := contents(t, string(d))
	holders := func(name string) (names []string) {
		for other, text := range all {
			if strings.Contains(text, strings.TrimSpace(all[name])) {
				names = append(names, other)
				info, err := os.Stat(d.Path(other))
				require.NoError(t, err)
				assert.Equal(t, secret, info.Mode(), other)
			}
		}
		return names
	}
	assert.Equal(t, []string{"operator/ca.key"}, holders("operator/ca.key"))
	assert.Equal(t, []string{"hosts/q3/host.key"}, holders("hosts/q3/host.key"))
	assert.ElementsMatch(t, []string{"operator/operator.token", "hosts/q1.example/operator.token",
		"hosts/10.0.0.2/operator.token"}, holders("operator/operator.token"))
	assert.Contains(t, all["operator/env"], `it'\''s a fleet/operator/ca.pem'`)
	assert.Equal(t, "TIERQ_ADDR=q1.example:7188,10.0.0.2:8000\nTIERQ_CA=/etc/tierq/ca.pem\n", all["client/client.env"])

	full := load(t, d, "10.0.0.2")
	assert.True(t, full.Auth.Required && full.TLSRequireHostIDs && full.APITLS != nil && full.Trail.Create)
	assert.Equal(t, node.Listen{API: ":8000", Raft: ":8001", Peer: ":8002"}, full.Bound())
	assert.Equal(t, full.Hosts, load(t, d, "q3").Hosts)
	assert.NoError(t, verify(t, d, "q1.example", all["client/ca.pem"], "lb", time.Now()))
	assert.Error(t, verify(t, d, "q3", all["client/ca.pem"], "lb", time.Now()), "a witness cannot pose as the API")

	_, err := d.Create(twoAndOne, time.Now())
	require.ErrorContains(t, err, "is not an empty directory")
	require.Equal(t, all, contents(t, string(d)))
	t.Chdir(t.TempDir())
	_, err = Dir(".").Create(twoAndOne, time.Now())
	require.NoError(t, err, "an empty directory will do")
	require.Len(t, contents(t, "."), len(all))
}

func TestBadNamesWriteNothing(t *testing.T) {
	three := func(third string) Hosts { return Hosts{Full: []string{"a", "b", third}} }
	for want, requests := range map[string][]Hosts{
		"needs two full hosts": {{}, {Full: []string{"a", "b"}}, {Full: []string{"a"}, Witnesses: []string{"b", "c"}}},
		"write the DNS name": {three(""), three(".."), three("../c"), three("-oProxyCommand=c"), three("root@c"),
			three("https://c"), three("::1"), three("0.0.0.0"), three("10.0.0"), three("c\nlog: debug"), three("$C"),
			three(strings.Repeat("c.", 127) + "c")},
		"the port must":       {three("c:"), three("c:80"), three("c:65535"), three("c:http")},
		"machine of host 1":   {three("A"), three("a:9000")},
		"loopback":            {three("localhost"), three("127.0.0.1")},
		"uses the ports 7188": {{Full: []string{"localhost", "127.0.0.1:7191", "localhost"}}},
		"--san":               {{Full: three("c").Full, SANs: []string{"lb:443"}}},
		"too many":            {{Full: make([]string, MaxHosts+1)}},
	} {
		for _, request := range requests {
			parent := t.TempDir()
			_, err := Dir(filepath.Join(parent, "fleet")).Create(request, time.Now())
			assert.ErrorAs(t, err, new(InputError), "%q", request)
			assert.ErrorContains(t, err, want, "%q", request)
			assert.Empty(t, contents(t, parent))
		}
	}
}

func TestAdd(t *testing.T) {
	d := create(t)
	edited := d.Path("hosts", "10.0.0.2", "host.yaml")
	require.NoError(t, os.WriteFile(edited, []byte(contents(t, d.Path("hosts"))["10.0.0.2/host.yaml"]+
		"repair_after: 1h\n"), public))
	before := contents(t, d.Path("hosts"))
	add := func(name string) (Host, error) { return d.Add(Hosts{Full: []string{name}}, time.Now()) }

	h, err := add("q4")
	require.NoError(t, err)
	cfg := load(t, d, "q4")
	assert.Equal(t, []any{uint64(4), 4, time.Hour, ":7188"},
		[]any{h.ID, len(cfg.Hosts), cfg.RepairAfter, cfg.Listen.API})
	assert.NoError(t, verify(t, d, "q4", before["q3/ca.pem"], "lb", time.Now()))
	assert.Error(t, verify(t, d, "q4", before["q3/ca.pem"], "10.0.0.2", time.Now()))
	assert.Subset(t, contents(t, d.Path("hosts")), before)

	_, err = add("q4")
	require.ErrorContains(t, err, "machine of host 4")
	require.NoError(t, os.RemoveAll(d.Path("hosts", "q4")))
	h, err = add("q4")
	require.NoError(t, err)
	assert.EqualValues(t, 5, h.ID, "a replacement gets a new id")

	_, err = d.Add(Hosts{Witnesses: []string{"q6"}}, time.Now())
	require.NoError(t, err)
	assert.Nil(t, load(t, d, "q6").Auth)
	assert.NoFileExists(t, d.Path("hosts", "q6", "operator.token"))
}

func TestRenewEveryYear(t *testing.T) {
	d, extensions := create(t), 0
	first, now := contents(t, string(d)), time.Now()
	for range 12 {
		now = now.Add(hostLife - 14*24*time.Hour)
		clientCA := contents(t, string(d))["client/ca.pem"]
		hosts, extended, err := d.Renew([]string{"*.lb"}, "", now)
		require.NoError(t, err)
		require.WithinDuration(t, now.Add(hostLife), hosts[2].Expires(), time.Second)
		all := contents(t, string(d))
		for _, roots := range []string{clientCA, all["client/ca.pem"], all["hosts/q3/ca.pem"]} {
			for _, name := range []string{"q1.example", "lb", "x.lb"} {
				require.NoError(t, verify(t, d, "q1.example", roots, name, now.Add(hostLife-time.Hour)))
			}
		}
		if require.Equal(t, extended, clientCA != all["client/ca.pem"]); extended {
			extensions++
		}
		require.Len(t, all, len(first))
		for name, text := range all {
			require.True(t, text == first[name] || strings.HasSuffix(name, ".pem"), "%s has changed", name)
		}
	}
	require.Equal(t, 1, extensions)
}

func TestRenewRefusesAnotherFleetsHost(t *testing.T) {
	d := create(t)
	require.NoError(t, os.Rename(create(t).Path("hosts", "q3"), d.Path("hosts", "stranger")))
	before := contents(t, string(d))
	_, _, err := d.Renew(nil, "", time.Now())
	require.ErrorContains(t, err, "is not from the CA")
	require.Equal(t, before, contents(t, string(d)))
}

func TestReplaceTheCA(t *testing.T) {
	d, now := create(t), time.Now()
	stolen := Dir(t.TempDir())
	require.NoError(t, os.CopyFS(string(stolen), os.DirFS(string(d))))
	refused := func(step CAStep) {
		before := contents(t, string(d))
		_, _, err := d.Renew(nil, step, now)
		require.ErrorContains(t, err, "in this order")
		require.Equal(t, before, contents(t, string(d)))
	}
	refused(SwitchCA)
	refused("yes")
	for _, step := range []CAStep{AddCA, AddCA, SwitchCA, SwitchCA, DropCA, DropCA} {
		before := Dir(t.TempDir())
		require.NoError(t, os.CopyFS(string(before), os.DirFS(string(d))))
		_, _, err := d.Renew(nil, step, now)
		require.NoError(t, err)
		// While a step is deployed, hosts with the old and the new files meet.
		for _, pair := range [][2]Dir{{before, d}, {d, before}} {
			roots := contents(t, string(pair[1]))["hosts/q3/ca.pem"]
			require.NoError(t, verify(t, pair[0], "q1.example", roots, "lb", now), step)
		}
		if step == AddCA {
			refused(DropCA)
		}
	}
	all := contents(t, string(d))
	require.Error(t, verify(t, stolen, "q1.example", all["client/ca.pem"], "lb", now))
	require.Len(t, all, len(contents(t, string(stolen))))
	load(t, d, "q1.example")
}

func TestAddressListsFollowTheHosts(t *testing.T) {
	d := create(t)
	const old = "q1.example:7188,10.0.0.2:8000"
	before := contents(t, string(d))
	before["client/client.env"] += "TIERQ_TOKEN_FILE=mine\n"
	require.NoError(t, os.WriteFile(d.Path("client", "client.env"), []byte(before["client/client.env"]), public))
	lists, err := d.UpdateAddresses()
	require.NoError(t, err)
	require.Empty(t, lists)

	for _, lost := range []string{"q1.example", "10.0.0.2"} {
		require.NoError(t, os.RemoveAll(d.Path("hosts", lost)))
		_, err = d.Add(Hosts{Full: []string{"new" + lost[:1]}}, time.Now())
		require.NoError(t, err)
	}
	lists, err = d.UpdateAddresses()
	require.NoError(t, err)
	require.Len(t, lists, 2)
	for _, name := range []string{"client/client.env", "operator/env"} {
		assert.Equal(t, strings.Replace(before[name], old, "newq:7188,new1:7188", 1), contents(t, string(d))[name])
	}

	require.NoError(t, os.WriteFile(d.Path("client", "client.env"), []byte("TIERQ_ADDR=lb:443\n"), public))
	lists, err = d.UpdateAddresses()
	require.NoError(t, err)
	require.True(t, len(lists) == 1 && lists[0].Custom, lists)
	assert.Equal(t, "TIERQ_ADDR=lb:443\n", contents(t, string(d))["client/client.env"])
}
