package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// checkCase fails if dir has kept one file for two partitions. Queue names tell upper from lower case, but the usual
// file systems of macOS, and exFAT and SMB shares anywhere, do not.
func (m *Manifest) checkCase(dir string) error {
	seen := map[string]string{}
	for _, q := range m.Queues {
		for _, p := range q.Partitions {
			folded := strings.ToLower(p.File)
			if twin, ok := seen[folded]; ok && !p.Unborn {
				if same, err := ignoresCase(dir); err != nil || !same {
					return err
				}
				return fmt.Errorf("%s takes %s and %s for one file: save to a file system that tells upper from "+
					"lower case, or save these queues to different directories", dir, twin, p.File)
			}
			seen[folded] = p.File
		}
	}
	return nil
}

// ignoresCase tries whether dir finds a file under its name in upper case. Tests replace it.
var ignoresCase = func(dir string) (bool, error) {
	probe, err := create(dir, "case")
	if err != nil {
		return false, err
	}
	_, err = os.Lstat(filepath.Join(dir, "CASE"+tempSuffix))
	if errors.Is(err, os.ErrNotExist) {
		return false, probe.abandon()
	}
	return err == nil, errors.Join(err, probe.abandon())
}
