package main

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRemoteDirectoriesAreRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, line := range []string{
		"snapshot save --all DIR", "snapshot save q DIR", "snapshot save --all --base DIR new", "snapshot run DIR",
		"snapshot list DIR", "snapshot describe DIR", "snapshot verify DIR", "snapshot restore DIR",
		"shard recover DIR new", "shard recover data DIR", "shard recover data new --other a --other DIR",
		"wal verify DIR", "dev --dir DIR", "serve --single --data DIR",
	} {
		for _, dir := range []string{
			"s3://bucket/monday", "gs://b", "https://example.com/b", "file:///b", "s3:/bucket", "remote:",
			"remote:bucket/tierq", "me@nas:/backups", "nas1:2027/x", ":s3:bucket", "[::1]:/backups",
		} {
			requireUsage(t, "only local directories", strings.ReplaceAll(line, "DIR", dir))
		}
	}
	made, err := os.ReadDir(".")
	require.NoError(t, err)
	require.Empty(t, made)

	for _, dir := range []string{"./s3:/bucket", "/backups/a:b", "backup-2027-01-02T03:04:05+00:00", "03:04"} {
		requireUsage(t, "holds no backup", "snapshot", "verify", dir)
	}
}
