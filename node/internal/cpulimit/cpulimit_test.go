package cpulimit

import (
	"math"
	"runtime"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestQuota(t *testing.T) {
	const (
		v2 = "30 20 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw\n"
		v1 = "31 20 0:27 /pod /cg/cpu rw - cgroup cgroup rw,cpu,cpuacct\n" +
			"32 20 0:28 /pod /cg/set rw - cgroup cgroup rw,cpuset\n"
	)
	for name, c := range map[string]struct {
		own, mounts string
		files       map[string]string
		want        float64
	}{
		"half a core in a pod": {"0::/\n", v2, map[string]string{"cpu.max": "50000 100000\n"}, 0.5},
		"the slice of a service": {"0::/a/b\n", v2,
			map[string]string{"a/cpu.max": "150000 100000\n", "a/b/cpu.max": "300000 100000\n"}, 1.5},
		"no quota":           {"0::/a\n", v2, map[string]string{"a/cpu.max": "max 100000\n"}, math.Inf(1)},
		"outside the mount":  {"0::/../b\n", v2, map[string]string{"cpu.max": "1 2\n"}, math.Inf(1)},
		"no cgroups":         {"", "", nil, math.Inf(1)},
		"v1 in a container":  {"3:cpuset:/x\n2:cpu,cpuacct:/pod\n0::/\n", v1 + v2, v1Files("25000"), 0.25},
		"v1 without a quota": {"2:cpu,cpuacct:/pod\n", v1, v1Files("-1"), math.Inf(1)},
		"v1 of another pod":  {"2:cpu,cpuacct:/pod2\n", v1, v1Files("25000"), math.Inf(1)},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.own)}, "proc/self/mountinfo": {Data: []byte(c.mounts)}}
		for file, text := range c.files {
			root["cg/"+file] = &fstest.MapFile{Data: []byte(text)}
		}
		require.Equal(t, c.want, quota(root, groups(root)), name)
	}
}

func v1Files(quota string) map[string]string {
	return map[string]string{"cpu/cpu.cfs_quota_us": quota + "\n", "cpu/cpu.cfs_period_us": "100000\n"}
}

func TestCoresOfThisProcess(t *testing.T) {
	require.Positive(t, Cores())
	require.LessOrEqual(t, Cores(), float64(runtime.NumCPU()))
}
