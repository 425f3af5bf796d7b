//go:build linux && examples

package examples

import (
	"log"
	"os"
	"testing"

	"github.com/tierq/tierq/test/internal/rig"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == "drill" {
		if err := goDrill(os.Args[2], os.Args[3]); err != nil {
			log.Fatal(err)
		}
		return
	}
	if len(os.Args) == 2 && os.Args[1] == "situation" {
		if err := goSituation(); err != nil {
			log.Fatal(err)
		}
		return
	}
	rig.Run(m, 3)
}
