//go:build linux && upgrade

package upgrade

import (
	"os"
	"testing"

	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

func TestMain(m *testing.M) {
	rig.Run(m, 4)
	account.PrintLedger(os.Stdout)
}
