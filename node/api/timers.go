package api

import "time"

// timerGrid is the step on which the periodic timers of idle streams fall. A process pays more for waking up than for
// the work of such a timer, so thousands of streams share their moments.
const timerGrid = 250 * time.Millisecond

// onGrid shortens a period that begins now, so that it ends on the grid.
func onGrid(period time.Duration) time.Duration {
	return period - time.Duration(time.Now().Add(period).UnixNano())%timerGrid
}
