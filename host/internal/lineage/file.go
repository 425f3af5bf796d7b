package lineage

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
)

const fileVersion = 1

// record is the content of the file (host/FORMAT.md#lineagejson).
type record struct {
	Version  int
	Floor    uint64
	Runs     []run
	Seen     map[uint64]point // by host
	Verdict  *verdict         `json:",omitempty"`
	Checksum uint32           // CRC-32C of the same with Checksum 0
}

type run struct{ Number, From uint64 }

type point struct{ Incarnation, Run, Batch uint64 }

// verdict says that the directory is outdated.
type verdict struct {
	Why string
	Run uint64 // the newest run that another host has named; 0: none
}

var crcTable = crc32.MakeTable(crc32.Castagnoli)

func (r record) marshal() []byte {
	b, err := json.Marshal(r)
	if err != nil {
		panic("BUG: encode the lineage: " + err.Error())
	}
	return b
}

func (r record) sum() uint32 {
	r.Checksum = 0
	return crc32.Checksum(r.marshal(), crcTable)
}

func (r record) encode() []byte {
	r.Version = fileVersion
	r.Checksum = r.sum()
	return append(r.marshal(), '\n')
}

func decode(b []byte) (record, error) {
	var r record
	if err := json.Unmarshal(b, &r); err != nil {
		return record{}, err
	}
	if r.Version != fileVersion {
		return record{}, fmt.Errorf("version %d is unknown", r.Version)
	}
	if r.sum() != r.Checksum {
		return record{}, errors.New("the checksum does not match")
	}
	return r, nil
}
