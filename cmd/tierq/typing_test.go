package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"github.com/tierq/tierq/internal/fleettest"
)

// typed is a command line and what it must answer.
type typed struct {
	line, stdin string
	exit        int
	// out and errs are patterns for stdout and stderr. An empty pattern matches anything.
	out, errs string
}

// typeIn runs the lines in their order, with the operator's token unless a line names another file.
func (f *tokenFleet) typeIn(lines ...typed) {
	f.t.Helper()
	for _, c := range lines {
		args := append([]string{"--addr", f.api, "--token-file", f.path("operator")},
			strings.Fields(c.line)...)
		var out, errs bytes.Buffer
		exit := run(f.t.Context(), args, strings.NewReader(c.stdin), &out, &errs)
		assert.Equal(f.t, c.exit, exit, "%s: %s", c.line, &errs)
		assert.Regexp(f.t, c.out, out.String(), c.line)
		assert.Regexp(f.t, c.errs, errs.String(), c.line)
		if exit == exitUsage {
			assert.Equal(f.t, 1, strings.Count(errs.String(), "\n"), "%s: %s", c.line, &errs)
		}
	}
}

func (f *tokenFleet) write(name, content string) string {
	require.NoError(f.t, os.WriteFile(f.path(name), []byte(content), 0o600))
	return f.path(name)
}

func asUTF16(t *testing.T, text string) string {
	raw, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	require.NoError(t, err)
	return raw
}

// What people type from habit, and files as they save them, give the right result or a message that names the cause.
func TestDailyTyping(t *testing.T) { fleettest.Run(t, testDailyTyping) }

func testDailyTyping(t *testing.T) {
	f := openTokenFleet(t)
	for _, part := range []struct {
		name string
		run  func(*tokenFleet)
	}{
		{"commands", typeCommands}, {"units", typeUnits}, {"refusals", typeRefusals}, {"options", typeOptions},
		{"files", typeFiles}, {"token files", typeTokenFiles}, {"json", typeJSON}, {"cut lists", typeCutLists},
		{"counts", typeCounts}, {"full queue", typeFullQueue}, {"full names", typeFullNames},
		{"completion", typeCompletion},
		{"choices", typeChoices}, {"usual names", typeUsualNames},
	} {
		t.Run(part.name, func(t *testing.T) { part.run(f.in(t)) })
	}
}

func typeCommands(f *tokenFleet) {
	f.typeIn(
		typed{line: "qeue list", exit: exitUsage, errs: "did you mean `tierq queue`\\?"},
		typed{line: "qeue create a --ttl 1d", exit: exitUsage, errs: "did you mean `tierq queue`\\?"},
		typed{line: "queue lsit", exit: exitUsage, errs: "did you mean `tierq queue list`\\?"},
		typed{line: "pubish a b", exit: exitUsage, errs: "did you mean `tierq publish`\\?"},
		typed{line: "redrive a", exit: exitUsage, errs: "did you mean `tierq dead redrive`\\?"},
		typed{line: "completion bsh", exit: exitUsage, errs: "`tierq completion bash`"},
		typed{line: "send a b --dealy 1s", exit: exitUsage, errs: `did you mean --delay\?`},
		typed{line: "send a b -ttl=1s", exit: exitUsage, errs: `did you mean --ttl\?`},
		typed{line: "group create a g --attempts 3", exit: exitUsage,
			errs: `did you mean --max-attempts or --unlimited-attempts\?`},
		typed{line: "version --json", out: `"tzdata":"\w+","tzdata_source":"`},
		typed{line: "version", out: `^tierq version \S+\n$`},
		typed{line: "queues create habit"},
		typed{line: "queue ls", out: `\nhabit `},
		typed{line: "publish habit one"},
		typed{line: "pub habit two"},
		typed{line: "consume habit --ack --wait 20s", out: `^one\n$`},
		typed{line: "sub habit --ack --wait 20s", out: `^two\n$`},
		typed{line: "receive --help", out: `\| head`},
		typed{line: "queue purge habit --all", errs: `^$`},
		typed{line: "queue rm habit", out: "deleted", errs: `^$`},
	)
}

func typeUnits(f *tokenFleet) {
	f.typeIn(
		typed{line: "queue create units --mode log --retain-age 7d --ttl 5min --max-bytes 1GB --max-messages 1e6"},
		typed{line: "queue configure units --json",
			out: `"max_bytes":1000000000,"max_messages":1000000,"ttl_ms":300000,` +
				`"max_delay_ms":2592000000,"retain_ms":604800000,`},
		typed{line: "queue configure units --json --ttl 30S --max-bytes 1GiB --max-messages 0x10",
			out: `"max_bytes":1073741824,"max_messages":16,"ttl_ms":30000,`},
		typed{line: "send units later --delay 1d"},
		typed{line: "delayed list units", out: `\n1 `},
		typed{line: "group create units g --delays 1s --delays 5min,1d"},
		typed{line: "group configure units g --json", out: `"delays_ms":"1000,300000,86400000"`},
		typed{line: "send units x --delay 1M", exit: exitUsage, errs: `--delay "1M" may mean minutes or months`},
		typed{line: "send units x --delay 30", exit: exitUsage, errs: `--delay "30" lacks a unit: write 30s`},
		typed{line: "queue create x --max-bytes 1,5GB", exit: exitUsage, errs: `--max-bytes "1,5GB" .* write 1.5GB`},
		typed{line: "queue create x --max-body-bytes 4GiB", exit: exitUsage,
			errs: `--max-body-bytes "4GiB" is too large`},
	)
}

func typeChoices(f *tokenFleet) {
	f.typeIn(
		typed{line: "queue create Cased --mode LOG --ordering Key --overflow Drop-Oldest --durability AVAILABLE"},
		typed{line: "queue configure Cased --json", out: `"mode":"log","ordering":"key","overflow":"drop-oldest"`},
		typed{line: "group create Cased g --start EARLIEST"},
		typed{line: "send Cased one"},
		typed{line: "group reset Cased g --start Address:1"},
		typed{line: "receive Cased --group g --wait 20s --output JSON", out: `"receipt"`},
		typed{line: "token create default --role Produce,CONSUME --name cased"},
		typed{line: "token list", out: `produce,consume`},
		typed{line: "queue create x --mode LOGS", exit: exitUsage, errs: `--mode "LOGS": must be work or log`},
	)
}

func typeRefusals(f *tokenFleet) {
	f.typeIn(
		typed{line: "queue create MaxBytes --max-bytes 1_000_000", exit: exitUsage,
			errs: "--max-bytes 1MB is below --max-body-bytes 1MiB"},
		typed{line: "queue create x --dedup-window 2w", exit: exitUsage,
			errs: `--dedup-window 14d is not in \[1ms, 7d\]`},
		typed{line: "queue create x --retain-age 1d", exit: exitUsage, errs: "--retain-age, .* need --mode log"},
		typed{line: "queue create ttl_ms --ttl 1h"},
		typed{line: "queue create ttl_ms --ttl 1d", exit: exitRefused,
			errs: "\"ttl_ms\" exists .*--ttl is 1h, not 1d.*`tierq queue configure ttl_ms --ttl 24h0m0s`"},
		typed{line: "group create ttl_ms g --backoff-factor 0.5", exit: exitUsage,
			errs: `--backoff-factor 0.5 is not in \[1, 100\]`},
		typed{line: "send ttl_ms x --delay 60d", exit: exitRefused,
			errs: "DELAY_TOO_LONG: --delay 60 days, and this queue allows 30 days: .*queue configure ttl_ms " +
				"--max-delay 61d"},
		typed{line: "send ttl_ms x --delay 1d"},
		typed{line: "delayed reschedule ttl_ms 1 --delay 60d", exit: exitRefused,
			errs: "queue configure ttl_ms --max-delay 61d"},
		typed{line: "receive ttl_ms --group w", exit: exitRefused, errs: "`tierq group create ttl_ms w`"},
		typed{line: "send nosuch x", exit: exitRefused, errs: "`tierq queue create nosuch`"},
		typed{line: "queue delete nosuch", exit: exitRefused, errs: "exist: `tierq queue list` shows the queues\n$"},
		typed{line: "queue purge nosuch --all", exit: exitRefused, errs: "exist: `tierq queue list`"},
		typed{line: "group delete ttl_ms w", exit: exitRefused, errs: "exist: `tierq group list ttl_ms`"},
	)
}

func typeOptions(f *tokenFleet) {
	const flags = " both --ordering key --partitions 1 --replicas 2 --witnesses 1 --ttl 1d"
	f.typeIn(
		typed{line: "queue create" + flags},
		typed{line: "queue configure" + flags, out: `^QUEUE +VERSION .*\nboth .*\n$`},
		typed{line: "queue configure both --ordering none", exit: exitUsage,
			errs: "--ordering key, which is set at creation"},
		typed{line: "queue configure both --replicas 3", exit: exitRefused,
			errs: "NO_PLACEMENT: .* the fleet has 2 full and 1 witness hosts"},
		typed{line: "group create both g --paused"},
		typed{line: "group configure both g --lease 1min --json", out: `"paused":true,"lease_ms":60000`},
		typed{line: "group configure both g --paused=false --json", out: `"paused":false`},
		typed{line: "group configure both g --start latest", exit: exitUsage,
			errs: "`tierq group reset both g --start latest`"},
		typed{line: "group configure both g --home 2", exit: exitUsage, errs: "`tierq group move both g 2`"},
		typed{line: "tenant configure acme --max-queues 1", exit: exitRefused,
			errs: "there is no tenant .*`tierq tenant create acme`"},
		typed{line: "tenant create acme --max-bytes 10GB --max-groups 7"},
		typed{line: "tenant create acme --max-groups 7 --json", out: `"max_bytes":10000000000,`},
		typed{line: "tenant create acme --max-groups 8", exit: exitRefused, errs: "--max-groups 7, not 8"},
		typed{line: "tenant configure acme --max-queues 5"},
		typed{line: "tenant configure acme --json", out: `"max_queues":5,.*"max_bytes":10000000000,.*"max_groups":7,`},
		typed{line: "tenant put acme --publish-rate 1e3 --json",
			out: `^\[.*"max_queues":0,"publish_rate":1000,"max_bytes":0,`},
	)
}

func typeFiles(f *tokenFleet) {
	const pretty, windows = "\ufeff{\r\n  \"a\": \"\x00\"\r\n}\r\n\r\n", "ä\r\n\r\nb\rc\r\nlast"
	lines := []string{"ä", "", "b\rc", "last"}
	f.ok("queue create files")
	sent := 0
	for _, c := range []struct {
		typed
		bodies []string
	}{
		{typed{line: "-", stdin: "unread", errs: "use --file -"}, []string{"-"}},
		{typed{line: "--file -", stdin: pretty}, []string{pretty}},
		{typed{line: "--file " + f.write("order.json", pretty)}, []string{pretty}},
		{typed{line: "--lines", stdin: windows}, lines},
		{typed{line: "--lines --progress --file " + f.write("bom", "\ufeff"+windows), errs: "100%"}, lines},
		{typed{line: "--lines --progress --file " + f.write("wide", asUTF16(f.t, windows)), errs: "100%"}, lines},
		{typed{line: "--lines --atomic", stdin: asUTF16(f.t, windows)}, lines},
		{typed{line: "--lines", stdin: "a\rb", errs: "CR but no LF"}, []string{"a\rb"}},
		{typed{line: "--lines --raw", stdin: "\ufeffa\r\n"}, []string{"\ufeffa\r"}},
		{typed{stdin: pretty, exit: exitUsage, errs: "--file - for all of stdin"}, nil},
		{typed{line: "x --file -", exit: exitUsage, errs: "cannot be combined"}, nil},
		{typed{line: "--lines --file=", exit: exitUsage, errs: "--file is empty"}, nil},
		{typed{line: "--file " + f.path("nosuch"), exit: exitUsage, errs: "nosuch: no such file"}, nil},
		{typed{line: "--file " + f.dir, exit: exitUsage, errs: "is a directory"}, nil},
		{typed{line: "--file -", stdin: strings.Repeat("x", 1<<20+1), exit: exitRefused, errs: "TOO_LARGE"}, nil},
		{typed{line: "--file /dev/zero", exit: exitRefused, errs: "TOO_LARGE: /dev/zero has more than"}, nil},
	} {
		c.line = "send files " + c.line
		f.typeIn(c.typed)
		require.Equal(f.t, c.bodies, f.rows("body", "browse files --from", fmt.Sprint(sent+1)), c.line)
		sent += len(c.bodies)
	}
}

func typeTokenFiles(f *tokenFleet) {
	raw, err := os.ReadFile(f.path("operator"))
	require.NoError(f.t, err)
	token := string(raw)
	for content, want := range map[string]typed{
		"\r\n " + token + " \r\n":      {},
		"\ufeff" + token:               {},
		asUTF16(f.t, token+"\r\n"):     {},
		"# for CI\n" + token + "\n":    {},
		asUTF16(f.t, token+"\r\n")[2:]: {exit: exitUsage, errs: "saved has a character in line 1"},
		token + "\n" + token:           {exit: exitUsage, errs: "saved has a second word in line 2"},
		"TIERQ_TOKEN=" + token:         {exit: exitRefused, errs: `the token is from \S+saved`},
		"# nothing yet\n":              {exit: exitRefused, errs: "saved holds no token"},
	} {
		want.line = "status --token-file " + f.write("saved", content)
		f.typeIn(want)
		_, errs, _ := f.run(want.line)
		require.NotContains(f.t, errs, token)
	}
	f.typeIn(typed{line: "host join --config host.yaml --token-file " + f.path("operator"), exit: exitUsage,
		errs: "operator: this is not a join token"})
}

// TestTokenVariable stands apart from TestDailyTyping, because a test that sets a variable must run alone.
func TestTokenVariable(t *testing.T) { fleettest.Run(t, testTokenVariable) }

func testTokenVariable(t *testing.T) {
	f := openTokenFleet(t)
	raw, err := os.ReadFile(f.path("operator"))
	require.NoError(t, err)
	token := string(raw)
	t.Setenv("TIERQ_TOKEN", "\ufeff"+token+"\r")
	f.typeIn(typed{line: "status --token-file="})
	t.Setenv("TIERQ_TOKEN", "Bearer\n"+token)
	f.typeIn(typed{line: "status --token-file=", exit: exitUsage, errs: "TIERQ_TOKEN has a second word"})
}

func typeJSON(f *tokenFleet) {
	const headers = `"headers":\[{"name":"kind","value_base64":"w6Q=","value":"ä"},` +
		`{"name":"none","value_base64":"","value":""},{"name":"raw","value_base64":"/w=="}\]`
	const send = "send json x --header kind=ä --header none= --header raw=\xff --key "
	f.typeIn(
		typed{line: "queue create json"},
		typed{line: "group create json g"},
		typed{line: send + "k"},
		typed{line: send + "\xfe"},
		typed{line: "browse json --json",
			out: `"due":"0001-01-01T00:00:00Z".*"key":"k".*` + headers + `.*"key_base64":"/g=="`},
	)
	f.reject("default", "json")
	f.typeIn(
		typed{line: "dead list json --group g --json", out: `"key":"k",` + headers},
		typed{line: "receive json --group g --json --wait 20s",
			out: `"key_base64":"/g==",` + headers + `,"body":"x","id":"json/0/2"}`},
		typed{line: send + "k"},
		typed{line: "receive json --group g --json --wait 20s", out: `"key_base64":"aw==",.*"key":"k","id":"json/0/3"}`},
		typed{line: "lookup json --json " + f.rows("producer_string seq_string", "browse json")[0],
			out: `"outcome":"stored"`},
		typed{line: "queue configure json --max-bytes 1EiB --json", out: `"max_bytes_string":"1152921504606846976"}`},
	)
}

// walk follows the cursors of a list to its end, and returns the partition and address of each row.
func (f *tokenFleet) walk(line string) (all []string) {
	for at := ""; ; {
		out, errs := f.ok(line, "--json", "--cursor", at)
		var rows []struct {
			Partition, Address int
			Next               string `json:"next_cursor"`
		}
		require.NoError(f.t, json.Unmarshal([]byte(out), &rows))
		require.NotEmpty(f.t, rows, "%s was cut at %s, with nothing behind", line, at)
		for _, row := range rows {
			all, at = append(all, fmt.Sprint(row.Partition, row.Address)), row.Next
		}
		if at == "" {
			require.Empty(f.t, errs)
			return all
		}
		require.Contains(f.t, errs, "continue with --cursor "+at+",")
		require.Less(f.t, len(all), 2000, "%s does not end", line)
	}
}

func typeCutLists(f *tokenFleet) {
	const maxHeld = 1000                    // The help of --messages gives this number.
	f.ok("queue create cut --partitions 3") // The last partition stays empty.
	f.ok("group create cut g")
	for p := range 2 {
		send := fmt.Sprint("send cut --lines --atomic --partition ", p)
		f.typeIn(typed{line: send, stdin: "a\nb\n"},
			typed{line: send + " --delay 1d", stdin: strings.Repeat("later\n", 600)})
	}
	for range 4 {
		f.reject("default", "cut")
	}
	for _, c := range []struct {
		list   string
		rows   int
		limits []int
	}{
		{"browse cut", 1204, []int{100, 602, 1000, 1204}},
		{"browse cut --partition 1 --from 3", 600, []int{300}},
		{"delayed list cut", 1200, []int{100, 600, 1001}},
		{"delayed list cut --partition 1", 600, []int{599}},
		{"dead list cut --group g", 4, []int{1, 2, 3, 4}},
	} {
		whole := f.rows("partition address", c.list, "--limit", "1e4")
		require.Len(f.t, whole, c.rows, c.list)
		for _, limit := range c.limits {
			require.Equal(f.t, whole, f.walk(fmt.Sprint(c.list, " --limit ", limit)), "%s by %d", c.list, limit)
		}
	}
	f.typeIn(
		typed{line: "browse cut", errs: "truncated after row 100: continue with --cursor 0:101,"},
		typed{line: "browse cut --cursor 101", exit: exitUsage, errs: "copy the cursor"},
		typed{line: "delayed list cut --cursor 0:101", exit: exitUsage, errs: "belongs to another list"},
		typed{line: "events --limit 1 --json", out: `"cut":true}\]`, errs: "--limit 2000"},
		typed{line: "events --limit 2000", errs: `^$`},
		typed{line: "queue create held"},
		typed{line: "group create held g --lease 1h"},
		typed{line: "send held --lines", stdin: strings.Repeat("x\n", maxHeld+1)},
		typed{line: fmt.Sprint("receive held --group g --follow --max ", maxHeld+1)},
		typed{line: "group consumers held g --messages", errs: "truncated to 1000 of 1001"},
	)
}

func typeCounts(f *tokenFleet) {
	f.typeIn(
		typed{line: "queue create depth --partitions 2"},
		typed{line: "send depth --lines --atomic --partition 0", stdin: "1\n2\n3\n"},
		typed{line: "send depth --lines --atomic --partition 1", stdin: "4\n"},
		typed{line: "send depth later --delay 1d"},
	)
	f.await(`QUORUM +WAITING +IN_FLIGHT +DEAD +BACKLOG .*\ndepth .* 5 +0 +0 +5( +0){4}\n$`, "queue list --prefix depth")
	f.ok("group create depth g --lease 1h")
	f.ok("group create depth audit")
	f.reject("default", "depth")
	f.ok("receive depth --group g --follow --max 2")
	f.await(`"waiting":7,"in_flight":2,"dead":1,"backlog":5,"ready":5,"in_backoff":0,"delayed":2,"blocked":0}`,
		"queue list --prefix depth --json --token-file", f.token("default", "produce"))
}

func typeFullQueue(f *tokenFleet) {
	f.ok("queue create full --max-messages 1")
	f.ok("send full one")
	const send = "send full two --timeout 200ms"
	f.await("waiting up to 200ms .*QUEUE_FULL.* the queue has no group", send)
	f.ok("group create full g")
	f.await("waiting up to .* group g is 1 messages behind", send)
	f.reject("default", "full")
	f.await("waiting up to .* group g has 1 dead letters", send)
	f.await(`limits +warn +full/0 .* dead letters`, "doctor full")
}

func typeCompletion(f *tokenFleet) {
	f.ok("queue create tab")
	f.ok("group create tab workers")
	f.ok("tenant create tabby")
	require.NoError(f.t, os.Chmod(f.path("operator"), 0o644)) // Other commands warn of that.
	for line, want := range map[string]string{
		"send ta": "tab\n", "queue rm ta": "tab\n", "shard watch ta": "tab\n", "doctor a b ta": "tab\n",
		"queue create ta": "", "group create ta": "tab\n", "group create tab w": "", "send tab ta": "",
		"group pause tab w": "workers\n", "receive tab --group w": "workers\n", "receive --group w": "",
		"tenant configure ta": "tabby\n", "status --tenant ta": "tabby\n", "token create ta": "tabby\n",
		"send --tenant tabby ta": "", "queue create x --ordering=": "none\nkey\n",
	} {
		out, errs := f.ok("__complete " + line)
		assert.Equal(f.t, want+":4\n", out, line)
		assert.NotContains(f.t, errs, "tierq:", line)
	}
	f.typeIn(typed{line: "--help", out: `\n  completion `}, typed{line: "completion bash", out: "__complete"})
}
