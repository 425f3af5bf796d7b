package tierqv1

import (
	"fmt"
	"strconv"
)

// IsEmpty says whether no limit is set. x may be nil.
func (x *Limits) IsEmpty() bool {
	return x.GetRate().IsEmpty() && x.GetRatePerKey().IsEmpty() && x.GetMaxInFlightPerKey() == 0
}

// IsEmpty says whether the rate is no limit. x may be nil.
func (x *Rate) IsEmpty() bool { return x.GetCount() == 0 && x.GetPeriodMs() == 0 && x.GetBurst() == 0 }

// Text writes a rate as the commands and the definitions file take it: "100/1s", with a burst "10/1m:5", or "none".
// Different rates have different texts.
func (x *Rate) Text() string {
	if x.IsEmpty() {
		return "none"
	}
	period, unit := x.PeriodMs, "ms"
	for _, larger := range [...]struct {
		factor uint64
		unit   string
	}{{1000, "s"}, {60, "m"}, {60, "h"}, {24, "d"}} {
		if period == 0 || period%larger.factor != 0 {
			break
		}
		period, unit = period/larger.factor, larger.unit
	}
	text := fmt.Sprintf("%d/%d%s", x.Count, period, unit)
	if x.Burst != 0 {
		text += ":" + strconv.FormatUint(uint64(x.Burst), 10)
	}
	return text
}
