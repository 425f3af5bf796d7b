package usermodel

import "time"

// slack widens every span. It covers the docs' small allowances: hosts' clocks that differ, a home that hears of a
// change within its home lease, a lease that another home ends later. The stories' times are minutes and more.
const slack = 20 * time.Second

// span holds the time of an event. The zero span is long ago.
type span struct{ from, to time.Time }

var never = between(time.Unix(1<<40, 0), time.Unix(1<<40, 0))

func between(from, to time.Time) span { return span{from.Add(-slack), to.Add(slack)} }

func (s span) add(d time.Duration) span { return span{s.from.Add(d), s.to.Add(d)} }

// before says whether s is certainly before other. If the spans overlap, neither is before the other.
func (s span) before(other span) bool { return s.to.Before(other.from) }

// orLater holds the later of two events.
func (s span) orLater(other span) span {
	if other.from.After(s.from) {
		s.from = other.from
	}
	if other.to.After(s.to) {
		s.to = other.to
	}
	return s
}

// orEarlier returns the event that may come first.
func (s span) orEarlier(other span) span {
	if other.from.Before(s.from) {
		return other
	}
	return s
}
