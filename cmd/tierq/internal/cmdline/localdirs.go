package cmdline

import (
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// A URL or a remote is a valid relative path, so a command would write a local directory such as s3: and succeed.
var (
	// remotePrefix matches SCHEME://, and the REMOTE: and USER@HOST: of rclone and scp.
	remotePrefix = regexp.MustCompile(`^[^/]*:`)
	// timeOfDay matches a name whose first colon is in a time, as in backup-2027-01-02T03:04.
	timeOfDay = regexp.MustCompile(`^(?:[^/:]*[^/:\d])?\d?\d:\d\d(?:$|\D)`)
)

// directoryFlags name a directory. The value says that the directory holds a host's data. Such a directory is accepted
// under any name if it exists, so that its host keeps starting.
var directoryFlags = map[string]bool{"base": false, "other": false, "data": true, "dir": true}

// CheckDirectories refuses a command line that has a URL or a remote in place of a directory.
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
