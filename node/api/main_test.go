package api

import (
	"flag"
	"testing"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "8") // Most parallel tests wait more than they compute.
	m.Run()
}
