package datadir

import (
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
)

// clockFile holds a recent confirmed time, against which the next start judges the machine's clock.
const clockFile = "clock"

// ReadClock returns the time of the last WriteClock, in Unix milliseconds. It returns 0 if the file is missing or
// damaged, because a host can start without that time.
func ReadClock(dir string) uint64 {
	text, err := os.ReadFile(filepath.Join(dir, clockFile))
	if err != nil {
		return 0
	}
	return decodeClock(string(text))
}

// WriteClock durably records a confirmed time, in Unix milliseconds.
func WriteClock(dir string, unixMs uint64) error {
	return ReplaceFile(filepath.Join(dir, clockFile), []byte(encodeClock(unixMs)))
}

func encodeClock(unixMs uint64) string {
	fields := fmt.Sprintf("1 %d", unixMs)
	return fmt.Sprintf("%s %08x\n", fields, crc32.Checksum([]byte(fields), crc32.MakeTable(crc32.Castagnoli)))
}

func decodeClock(text string) (unixMs uint64) {
	if _, err := fmt.Sscanf(text, "1 %d", &unixMs); err != nil || text != encodeClock(unixMs) {
		return 0
	}
	return unixMs
}
