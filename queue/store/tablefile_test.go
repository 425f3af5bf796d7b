package store

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
)

func TestTableFileWritesItsBufferOrReportsWhyNot(t *testing.T) {
	full := errors.New("injected")
	for name, end := range map[string]func(vfs.File) error{
		"Sync": vfs.File.Sync, "SyncData": vfs.File.SyncData, "Close": vfs.File.Close,
	} {
		t.Run(name, func(t *testing.T) {
			broken := errorfs.Toggle{Injector: errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpFileWrite {
					return full
				}
				return nil
			})}
			fs := tableFS{errorfs.Wrap(vfs.NewMem(), &broken)}
			write := func(path string) error {
				f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
				require.NoError(t, err)
				_, err = f.Write([]byte("block"))
				require.NoError(t, err)
				return end(f)
			}
			require.NoError(t, write("1.sst"))
			info, err := fs.Stat("1.sst")
			require.NoError(t, err)
			require.EqualValues(t, 5, info.Size())
			broken.On()
			require.ErrorIs(t, write("2.sst"), full)
		})
	}
}
