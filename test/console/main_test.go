//go:build linux && integration

package console

import (
	"os"
	"testing"

	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

func TestMain(m *testing.M) {
	rig.Run(m, 3)
	account.PrintLedger(os.Stdout)
}
