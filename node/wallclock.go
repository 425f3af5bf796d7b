package node

import "time"

// SetWallClock makes the host read the time of day from wall, not from the machine. Tests use this to open stored data
// at the time at which the data were written. All hosts of a fleet need the same clock.
func (c *Config) SetWallClock(wall func() time.Time) { c.wall = wall }
