//go:build linux && integration

package fault

import (
	"os"
	"testing"

	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

func TestMain(m *testing.M) {
	rig.Run(m, 6)
	account.PrintLedger(os.Stdout)
}
