package backup

import (
	"flag"
	"testing"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "8") // The slow tests wait for the disk more than they compute.
	m.Run()
}
