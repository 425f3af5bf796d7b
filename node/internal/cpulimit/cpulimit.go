// Package cpulimit tells how many cores this process may use now. Go's GOMAXPROCS does not: it rounds a quota up, is
// never below 2, and no longer follows a resized container once it has been set.
package cpulimit

import (
	"io/fs"
	"math"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
)

var ownGroups = sync.OnceValue(func() []string { return groups(os.DirFS("/")) })

// Cores returns the least of the process's affinity and the CPU quotas of its cgroups. It reads a few small files.
func Cores() float64 { return min(float64(affinity()), quota(os.DirFS("/"), ownGroups())) }

// groups returns the directories of the process's CPU cgroup and of its visible ancestors, in v1 and v2.
func groups(root fs.FS) (dirs []string) {
	var v1, v2 string
	for line := range strings.Lines(read(root, "proc/self/cgroup")) {
		switch f := strings.SplitN(strings.TrimSpace(line), ":", 3); {
		case len(f) != 3:
		case f[1] == "":
			v2 = f[2]
		case hasCPU(f[1]):
			v1 = f[2]
		}
	}
	for line := range strings.Lines(read(root, "proc/self/mountinfo")) {
		left, right, _ := strings.Cut(line, " - ")
		mount, source := strings.Fields(left), strings.Fields(right)
		switch {
		case len(mount) < 5 || len(source) < 3:
		case source[0] == "cgroup2" && v2 != "":
			dirs = append(dirs, ancestry(v2, mount[3], mount[4])...)
		case source[0] == "cgroup" && v1 != "" && hasCPU(source[2]):
			dirs = append(dirs, ancestry(v1, mount[3], mount[4])...)
		}
	}
	return dirs
}

func hasCPU(controllers string) bool { return slices.Contains(strings.Split(controllers, ","), "cpu") }

// ancestry returns the directories from a mount point, which shows the cgroup top, down to group.
func ancestry(group, top, mountPoint string) (dirs []string) {
	below, ok := strings.CutPrefix(group+"/", strings.TrimSuffix(top, "/")+"/")
	if !ok || strings.HasPrefix(below, "../") {
		return nil
	}
	dirs = []string{strings.TrimPrefix(mountPoint, "/")}
	for name := range strings.FieldsFuncSeq(below, func(r rune) bool { return r == '/' }) {
		dirs = append(dirs, path.Join(dirs[len(dirs)-1], name))
	}
	return dirs
}

// quota returns the least quota of some cgroups in cores, or infinity.
func quota(root fs.FS, dirs []string) float64 {
	least := math.Inf(1)
	for _, dir := range dirs {
		text := read(root, dir+"/cpu.max")
		if text == "" {
			text = read(root, dir+"/cpu.cfs_quota_us") + " " + read(root, dir+"/cpu.cfs_period_us")
		}
		if f := strings.Fields(text); len(f) == 2 {
			allowed, _ := strconv.ParseFloat(f[0], 64) // "max" and -1 mean no quota.
			period, _ := strconv.ParseFloat(f[1], 64)
			if allowed > 0 && period > 0 {
				least = min(least, allowed/period)
			}
		}
	}
	return least
}

// read takes a file that cannot be read for an empty one, which sets no limit.
func read(root fs.FS, name string) string {
	text, _ := fs.ReadFile(root, name)
	return string(text)
}
