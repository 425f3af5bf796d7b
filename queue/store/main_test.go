package store

import (
	"flag"
	"testing"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "6") // Most parallel tests wait more than they compute.
	m.Run()
}
