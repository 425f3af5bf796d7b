package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

// holdUser has a token, and a queue q with key order and a group g.
type holdUser struct {
	t     *testing.T
	f     *tokenFleet
	token string
}

func newHoldUser(t *testing.T, f *tokenFleet, tenant, partitions string) holdUser {
	f.ok("tenant create " + tenant)
	u := holdUser{t, f, " --token-file " + f.token(tenant, "admin")}
	u.do("queue create q --ordering key --partitions " + partitions)
	u.do("group create q g")
	return u
}

func (u holdUser) do(line string) string {
	out, errs := u.f.ok(line + u.token)
	return out + errs
}

// hold sends a message, and releases it with a hold.
func (u holdUser) hold(scope, key string) {
	u.do("send q first --key " + key)
	receipt := regexp.MustCompile(`"receipt":"([^"]+)"`).FindStringSubmatch(u.do("receive q g --wait 20s --json"))[1]
	u.do("settle release q --group g --delay 12h --hold " + scope + " " + receipt)
}

func (u holdUser) holds() []string { return u.f.rows("scope key", "group holds q g"+u.token) }

// follow runs the lift that a command advises.
func (u holdUser) follow(line string) string {
	out := u.do(line)
	advised := regexp.MustCompile("`tierq (group lift [^`]+)`").FindStringSubmatch(out)
	require.NotNil(u.t, advised, out)
	return u.do(advised[1])
}

func (u holdUser) receivesOne() {
	require.Contains(u.t, u.do("receive q g --wait 20s --ack"), "first\n")
}

func TestListAndLiftHolds(t *testing.T) {
	for _, partitions := range []string{"1", "4"} {
		fleettest.Case(t, partitions, func(t *testing.T) { testListAndLiftHolds(t, partitions) })
	}
}

func testListAndLiftHolds(t *testing.T, partitions string) {
	f := openTokenFleet(t)
	u, other := newHoldUser(t, f, "shop", partitions), newHoldUser(t, f, "other", "1")
	other.hold("key", "a")
	require.Empty(t, u.holds())
	var keys []string
	for _, key := range strings.Fields("a b c d e f g") {
		u.hold("key", key)
		keys = append(keys, "key "+key)
	}
	require.Contains(t, u.do("message retry q --group g --all --dry-run"), "`tierq group holds q g`")
	u.hold("group", "z")
	require.Equal(t, "group ", u.holds()[0])
	require.ElementsMatch(t, keys, u.holds()[1:])

	reader := " --token-file " + f.token("shop", "consume")
	for _, limit := range []string{"1", "3"} {
		require.Len(t, f.walk("group holds q g --limit "+limit+reader), 8)
	}
	require.NotContains(t, u.do("group holds q g --limit 8"), "truncated")
	require.Contains(t, f.refused("group lift q g --all"+reader), "lacks the role")
	require.Contains(t, f.refused("group holds q g --token-file "+f.token("shop", "produce")), "lacks the role")

	require.Regexp(t, `\n1 +0\n`, u.follow("message retry q --group g --key z"))
	require.ElementsMatch(t, keys, u.holds())
	u.receivesOne()

	require.Contains(t, u.do("message retry q --group g --key a"), "still on hold")
	require.Regexp(t, `\n1 +0\n$`, u.follow("message retry q --group g --key a"), "also if nothing matches")
	u.receivesOne()

	require.Regexp(t, `\n1 +1\n$`, u.follow("group explain q g --key b"))
	u.receivesOne()

	require.Regexp(t, `\n1 +0\n.*with --retry`, u.do("group lift q g --key c"))
	require.Regexp(t, `\n0 +1\n$`, u.do("group lift q g --key c --retry"))
	u.receivesOne()

	const awkward = "\xff\x1b`"
	u.hold("key", awkward)
	require.NotContains(t, u.do("group holds q g"), "\x1b")
	require.Contains(t, u.do("group holds q g --json"), `"key_base64":"/xtg"`)
	u.do("message retry q --group g --key " + awkward)
	require.Regexp(t, `\n1 +0\n$`, u.follow("group explain q g --key "+awkward))
	u.receivesOne()

	u.hold("group", "z")
	require.Regexp(t, `\n5 +5\n$`, u.do("group lift q g --all --retry"))
	for range 5 {
		u.receivesOne()
	}
	require.Empty(t, u.holds())
	require.Equal(t, []string{"key a"}, other.holds())
}
