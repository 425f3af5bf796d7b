package check

import (
	"fmt"
	"time"
)

// Homes checks G4 for a group in one partition: once a home has delivered, no earlier home starts a delivery.
type Homes struct {
	firstSeen []epochSeen // by rising epoch
}

type epochSeen struct {
	epoch uint64
	at    time.Time
}

// Delivered takes a delivery that has started between notBefore and now. newest says that its epoch is a new one.
func (h *Homes) Delivered(epoch uint64, notBefore, now time.Time) (newest bool, err error) {
	for _, later := range h.firstSeen {
		if later.epoch > epoch && later.at.Before(notBefore) {
			return false, fmt.Errorf("the home of epoch %d has started a delivery at least %v after one of epoch %d",
				epoch, notBefore.Sub(later.at), later.epoch)
		}
	}
	if n := len(h.firstSeen); n > 0 && h.firstSeen[n-1].epoch >= epoch {
		return false, nil
	}
	h.firstSeen = append(h.firstSeen, epochSeen{epoch, now})
	return true, nil
}
