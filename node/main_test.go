package node

import (
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"testing"
)

// TestMain runs more fleets at once than there are cores: they wait more than they compute. -parallel on the command line counts.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "4")
	debug.SetGCPercent(200) // The collector took a tenth of the CPU time.
	status := m.Run()
	if err := closeSharedFleet(status != 0); err != nil {
		fmt.Println("close the shared fleet:", err)
		status = 1
	}
	os.Exit(status)
}
