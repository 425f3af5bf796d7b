package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/node/internal/memory"
	"github.com/tierq/tierq/node/yamlfile"
)

// CheckConfig reads a host's file as LoadConfig does, and also reads the certificates and the token that the file
// names. It binds nothing and changes nothing. A finding of the kind yamlfile.Wrong stops the host, and any other is a
// warning at the start. The Config is nil unless the file itself is valid. The error is for a file that cannot be read.
func CheckConfig(path string) (*Config, []yamlfile.Finding, error) {
	raw, err := configFormat.ReadFile(path)
	if err != nil {
		return nil, nil, fmt.Errorf("read the configuration: %w", err)
	}
	f := readConfig(raw, filepath.Dir(path))
	if f.refused() {
		return nil, f.Findings, nil
	}
	onThisMachine := f.cfg
	onThisMachine.memory.limit = memory.Find(f.cfg.MemoryBytes)
	for _, warning := range onThisMachine.valueWarnings() {
		f.noteText(yamlfile.Ambiguous, warning)
	}
	f.checkData()
	f.checkIssuerFiles()
	stores, err := f.cfg.openCerts(zap.NewNop())
	f.noteInvalid(err)
	_, err = f.cfg.operatorToken()
	f.noteInvalid(err)
	for _, warning := range f.cfg.fileWarnings(stores, time.Now()) {
		f.noteText(yamlfile.Ambiguous, warning.Detail)
	}
	return &f.cfg, f.Findings, nil
}

func (f *configFile) checkData() {
	dir := absolute(f.cfg.Data)
	owner, _ := host.OwnerOf(dir)
	switch info, err := os.Stat(dir); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		f.Notef(yamlfile.Wrong, "data", "%v: name a directory that this user can use", err)
	case !info.IsDir():
		f.Notef(yamlfile.Wrong, "data", "%s is a file: name a directory", dir)
	case owner.HostID != 0 && owner.HostID != f.cfg.Host:
		f.Notef(yamlfile.Wrong, "data", "%s belongs to host %d, but this is host %d: give each host its own directory",
			dir, owner.HostID, f.cfg.Host)
	}
}
