package cpulimit

import "runtime"

func affinity() int { return runtime.NumCPU() }
