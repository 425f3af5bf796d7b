package tierqv1

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
)

// The headers that each message of a schedule gets: the schedule's name, and its time in milliseconds since 1970.
const (
	ScheduleHeader  = "tierq-schedule"
	ScheduledHeader = "tierq-scheduled-unix-ms"
)

// The kinds of a ScheduleWarning.
const (
	ScheduleWarningSkipping   = "skipping"
	ScheduleWarningLegacyCron = "legacy-cron"
	ScheduleWarningOldZones   = "old-zones"
)

// Canonical returns a copy of a specification as hosts answer with it, so that equal specifications compare equal.
// It respells a step of a whole field, such as */60 minutes, and a zone in lower case in the form that every version
// reads. x may be nil.
func (x *ScheduleSpec) Canonical() *ScheduleSpec {
	c := &ScheduleSpec{}
	proto.Merge(c, x)
	c.Cron, c.Zone = canonicalCron(c.Cron), canonicalZone(c.Zone)
	if len(c.Body) == 0 && c.BodyText != "" {
		c.Body, c.BodyText = []byte(c.BodyText), ""
	}
	return c
}

// wholeSteps has, by the position of a cron field, the steps that span the field, and the one value that they match.
var wholeSteps = [5]map[string]string{
	0: {"*/60": "0", "0/60": "0", "0-59/60": "0"},
	1: {"*/24": "0", "0/24": "0", "0-23/24": "0"},
	3: {"*/12": "1", "1/12": "1", "1-12/12": "1"},
}

func canonicalCron(expression string) string {
	fields := strings.Fields(expression)
	if len(fields) == len(wholeSteps) {
		for i, field := range fields {
			fields[i] = cmp.Or(wholeSteps[i][field], field)
		}
	}
	return strings.Join(fields, " ")
}

var zoneWord = regexp.MustCompile(`[a-z]+`)

// canonicalZone guesses the capitals of a name that has none. The host looks the result up.
func canonicalZone(zone string) string {
	switch {
	case zone == "" || strings.EqualFold(zone, "UTC"):
		return "UTC"
	case zone != strings.ToLower(zone) || zone != "gmt" && !strings.Contains(zone, "/"):
		return zone
	}
	return zoneWord.ReplaceAllStringFunc(zone, func(word string) string {
		switch word {
		case "us", "utc", "gmt":
			return strings.ToUpper(word)
		case "of", "au", "es": // as in Europe/Isle_of_Man
			return word
		}
		return strings.ToUpper(word[:1]) + word[1:]
	})
}

// MessageAt returns the message that the schedule publishes for a time.
func (x *Schedule) MessageAt(unixMs uint64) *OutMessage {
	spec := x.GetSpec().Canonical()
	return &OutMessage{
		Key: []byte(x.GetName()), Body: spec.Body, Priority: spec.Priority, TtlMs: spec.TtlMs,
		Headers: append(spec.Headers, &Header{Name: ScheduleHeader, Value: []byte(x.GetName())},
			&Header{Name: ScheduledHeader, Value: strconv.AppendUint(nil, unixMs, 10)}),
	}
}
