package usermodel

import (
	"fmt"
	"slices"
	"time"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// wholeGroup stands in place of a key for what all keys share.
const wholeGroup = ""

// service is the outside service that a group's consumer calls for each message. It knows the limits that it was
// promised, which hold over partitions, restarts and cooling.
type service struct {
	limits *pb.Limits
	// The maps have each key, and wholeGroup.
	requests map[string][]request
	open     map[string]uint32 // requests that are under way
	holds    map[string]span   // their ends
}

// request is one delivery, at some time between from and to.
type request struct {
	from, to time.Time
	// The home that delivered matters only to a short rate.
	partition uint32
	epoch     uint64
}

func newService(limits *pb.Limits) service {
	return service{limits, map[string][]request{}, map[string]uint32{}, map[string]span{}}
}

func (v *service) rateOf(key string) *pb.Rate {
	if key == wholeGroup {
		return v.limits.GetRate()
	}
	return v.limits.GetRatePerKey()
}

func intervalOf(r *pb.Rate) time.Duration { return duration(r.PeriodMs) / time.Duration(r.Count) }

// isShort says whether a rate lives only in a home's memory.
func isShort(r *pb.Rate) bool { return duration(r.PeriodMs) < time.Minute }

// begin takes a request, and says which promise it breaks.
func (v *service) begin(key string, r request) error {
	for _, scope := range []string{wholeGroup, key} {
		if between(r.from, r.to).before(v.holds[scope]) {
			return fmt.Errorf("%q is on hold", scope)
		}
		v.requests[scope] = append(v.requests[scope], r)
		if err := checkRate(v.rateOf(scope), v.requests[scope]); err != nil {
			return fmt.Errorf("%q %w", scope, err)
		}
	}
	if v.isFull(key) {
		return fmt.Errorf("%q has %d requests under way", key, v.open[key])
	}
	v.open[key]++
	return nil
}

func (v *service) end(key string) { v.open[key]-- }

func (v *service) isFull(key string) bool {
	limit := v.limits.GetMaxInFlightPerKey()
	return limit > 0 && v.open[key] >= limit
}

// checkRate checks each stretch of time that ends with the last request.
func checkRate(rate *pb.Rate, requests []request) error {
	if rate == nil {
		return nil
	}
	end, burst := requests[len(requests)-1].to, int(rate.Burst)
	if !isShort(rate) {
		end = end.Add(slack) // A stored bucket passes from one host's clock to another's.
	}
	epochs := map[uint32]uint64{}
	for i, first := range slices.Backward(requests) {
		if epochs[first.partition] > first.epoch && isShort(rate) {
			burst++ // A new home starts with one token.
		}
		epochs[first.partition] = first.epoch
		if n, took := len(requests)-i, end.Sub(first.from); n > burst+int(took/intervalOf(rate)) {
			return fmt.Errorf("has had %d requests in %v, at a rate of %s", n, took, rate.Text())
		}
	}
	return nil
}

// welcomes says whether certainly no limit or hold is a reason to keep a key's next request back. A short rate is no
// reason for long.
func (v *service) welcomes(key string, now span) bool {
	for _, scope := range []string{wholeGroup, key} {
		rate := v.rateOf(scope)
		if !v.holds[scope].before(now) || rate != nil && !isShort(rate) && !hasToken(rate, v.requests[scope], now) {
			return false
		}
	}
	return !v.isFull(key)
}

// hasToken says whether a bucket that began full certainly has a token left.
func hasToken(rate *pb.Rate, requests []request, now span) bool {
	for i, first := range requests {
		refills := len(requests) - i + 1 - int(rate.Burst)
		if refills > 0 && now.from.Sub(first.to) < time.Duration(refills)*intervalOf(rate) {
			return false
		}
	}
	return true
}

// checkHolds compares a whole list with the holds that the service has asked for.
func (v *service) checkHolds(list []*pb.Hold, now span) error {
	listed := map[string]bool{}
	for _, h := range list {
		key, until := string(h.Key), time.UnixMilli(int64(h.UntilUnixMs))
		if end := v.holds[key]; listed[key] || end.before(now) || until.Before(end.from) || until.After(end.to) {
			return fmt.Errorf("the hold {%v} is listed twice, is over, or has another end", h)
		}
		listed[key] = true
	}
	for key, end := range v.holds {
		if now.before(end) && !listed[key] {
			return fmt.Errorf("the hold on %q is not listed", key)
		}
	}
	return nil
}
