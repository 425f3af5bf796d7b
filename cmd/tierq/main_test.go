package main

import (
	"flag"
	"runtime"
	"testing"

	"go.uber.org/goleak"
)

// TestMain runs more tests at once than there are cores, because most tests wait. More than three fleets starve each
// other on a busy machine, and lose their leaders. -short opens no fleet. -parallel on the command line counts.
func TestMain(m *testing.M) {
	if flag.Parse(); testing.Short() {
		_ = flag.Set("test.parallel", "8")
	} else {
		_ = flag.Set("test.parallel", "3")
	}
	flag.Parse()
	runtime.GOMAXPROCS(max(runtime.GOMAXPROCS(0), 4)) // as in a host's own process
	goleak.VerifyTestMain(m)
}
