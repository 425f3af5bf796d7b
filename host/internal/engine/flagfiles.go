package engine

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/internal/datadir"
)

// engineIDFile is the small file in which the engine records its NodeHostID.
const engineIDFile = "NODEHOST.ID"

var errFlagChecksum = errors.New("does not match its checksum")

// readFlagFile reads one of the small files in which dragonboat records what a directory belongs to, and verifies its
// checksum. The result begins with that checksum.
func readFlagFile(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if len(data) < statusHashBytes || !bytes.Equal(data[:statusHashBytes], statusHash(data[statusHashBytes:])) {
		return nil, fmt.Errorf("%s %w: restore the file, or remove it if the machine's hostname and the host's "+
			"configuration are the same as at the last start", path, errFlagChecksum)
	}
	return data, nil
}

// CheckFlagFiles checks the two small files in which dragonboat records the machine and the host that own its
// directory. Dragonboat writes these files in place, so a crash during the first start can damage them. It never
// rewrites a file that exists, so the damage would stay.
//
// The argument unused says that the host has never had a replica. The files then protect no data, so CheckFlagFiles
// removes a damaged one, and dragonboat creates it again. On any other host, a damaged file is an error.
func (e *Engine) CheckFlagFiles(unused bool) error {
	for _, name := range []string{statusFile, engineIDFile} {
		path := filepath.Join(e.DataDir, datadir.RaftDir, name)
		data, err := readFlagFile(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case unused && errors.Is(err, errFlagChecksum):
			e.Log.Warn("a file of an interrupted first start is created again", zap.String("path", path))
			err = os.Remove(path)
		case unused && err == nil: // The last process may have been killed before its sync.
			err = datadir.ReplaceFile(path, data)
		}
		if err != nil {
			return fmt.Errorf("check the files of the Raft engine: %w", err)
		}
	}
	return nil
}
