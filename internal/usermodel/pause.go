package usermodel

import "time"

// Cooling is a Fleet whose queues go cold after a second without a call. Its episodes have quiet rounds.
type Cooling interface {
	Fleet
	// Rest returns once idle queues have gone cold. No call is under way.
	Rest()
}

// A user pauses for about as long as a queue takes to go cold, so the next call comes before, during or after that.
const leastPause, mostPause = 1200 * time.Millisecond, 2600 * time.Millisecond

// quietRound is a round in which each user pauses once. The clock then jumps for cold queues.
func quietRound(fleet Cooling, all []*story) {
	together(all, func(s *story) error { return s.roundWithPause(s.random.IntN(stepsPerRound)) })
	fleet.Rest()
}

func (s *story) pause() {
	length := leastPause + time.Duration(s.random.Int64N(int64(mostPause-leastPause)))
	s.note("pause for %v", length)
	time.Sleep(length)
}
