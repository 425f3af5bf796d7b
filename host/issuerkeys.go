package host

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tierq/tierq/host/internal/datadir"
)

// IssuerFile is the file in which a host keeps the last keys of its OIDC issuers. Its content is the caller's. It is
// not safe for concurrent use.
type IssuerFile struct{ path string }

// IssuerFile may be used until Close.
func (h *RaftHost) IssuerFile() IssuerFile {
	return IssuerFile{filepath.Join(h.cfg.DataDir, datadir.IssuerFile)}
}

// Read returns nil if there is no file.
func (f IssuerFile) Read() ([]byte, error) {
	b, err := os.ReadFile(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

// Replace replaces the file atomically and durably; nil removes the file. A failed write removes the file too, which
// works on a full disk, because the old content may hold a withdrawn key.
func (f IssuerFile) Replace(content []byte) (err error) {
	if content != nil {
		if err = datadir.ReplaceFile(f.path, content); err == nil {
			return nil
		}
	}
	if removal := os.Remove(f.path); !errors.Is(removal, fs.ErrNotExist) {
		return errors.Join(err, removal, datadir.SyncDirectory(filepath.Dir(f.path)))
	}
	return err
}
