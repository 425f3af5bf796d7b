package cmdline

import (
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// These patterns detect a URL or a remote that was given as a directory. Such a text is also a valid relative path, so
// without a check the command would write to a local directory such as "s3:" and report success.
var (
	// remotePrefix matches SCHEME://, and the REMOTE: and USER@HOST: of rclone and scp.
	remotePrefix = regexp.MustCompile(`^[^/]*:`)
	// timeOfDay matches a local name whose first colon is part of a time, as in backup-2027-01-02T03:04. Such a name is
	// not a remote.
	timeOfDay = regexp.MustCompile(`^(?:[^/:]*[^/:\d])?\d?\d:\d\d(?:$|\D)`)
)

// directoryFlags lists the flags that name a directory. The value is true if the directory holds a host's data. An
// existing data directory is accepted even if its name looks like a remote, so that its host can still start.
var directoryFlags = map[string]bool{"base": false, "other": false, "data": true, "dir": true}

// CheckDirectories returns a usage error if an argument or a flag that must be a local directory is a URL or a remote,
// such as s3://bucket.
func CheckDirectories(c *cobra.Command, args []string) (refusal error) {
	check := func(what, path string) {
		if refusal == nil && remotePrefix.MatchString(path) && !timeOfDay.MatchString(path) {
			refusal = cli.Usagef("%s %.200q is a URL or a remote, but tierq uses only local directories: name a local "+
				"directory, and copy backups with a tool such as rclone; if the local name has a colon, begin it "+
				"with ./", what, path)
		}
	}
	for i, arg := range args {
		what := Placeholder(c, i)
		if i == len(args)-1 && strings.HasSuffix(c.Use, "...] DIR") {
			what = "dir"
		}
		if strings.HasSuffix(what, "dir") || what == "path" {
			check(strings.ToUpper(what), arg)
		}
	}
	c.Flags().Visit(func(f *pflag.Flag) {
		holdsData, isDirectory := directoryFlags[f.Name]
		paths := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			paths = list.GetSlice()
		}
		for _, path := range paths {
			if isDirectory && !(holdsData && isLocalDirectory(path)) {
				check("--"+f.Name, path)
			}
		}
	})
	return refusal
}

func isLocalDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}
