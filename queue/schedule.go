package queue

import (
	"bytes"
	"errors"
	"slices"

	"github.com/tierq/tierq/queue/code"
)

// A schedule is a record that says which times are stored already. The shard's leader works out the times, and proposes
// each as an Enqueue (apply_schedule.go). Apply never parses an expression.

// Bounds of schedules. Part of the format.
const (
	MaxSchedules     = 1000    // of a shard
	MaxScheduleBytes = 8 << 10 // of the body and the headers
	// MaxScheduleHeaders leaves room for the two headers that a leader adds.
	MaxScheduleHeaders = MaxHeaders - 2
	// MaxScheduleText bounds the expression and the zone.
	MaxScheduleText = 255
	// ScheduleAheadSeconds is how far in the future a schedule's last time must lie for a restart to move it back.
	ScheduleAheadSeconds = 60

	scheduleFormat  = 1
	scheduleFormat2 = 2 // if the record has something that needs LevelKeep
)

// Flags of a schedule's definition. Part of the format; do not renumber.
const (
	flagSkipIfPending = 1 << iota
	flagCrontab
)

// Missed says which of the times fire that a schedule has missed. Part of the format; do not renumber.
type Missed uint8

// The policies.
const (
	MissedLatest Missed = 0
	MissedAll    Missed = 1
	MissedNone   Missed = 2
)

// Timing is when a schedule fires: by Cron in Zone, or else each EverySeconds.
type Timing struct {
	Cron, Zone   string
	EverySeconds uint64
	// Crontab says that Cron has the times of a crontab, and that earlier versions would give it others. It needs
	// LevelKeep.
	Crontab bool
}

// ScheduleSpec is what a user says of a schedule.
type ScheduleSpec struct {
	Timing
	Missed Missed
	// SkipIfPending skips a time while a message of the schedule is not finished.
	SkipIfPending bool
	Paused        bool

	Priority uint8
	TTLMs    uint64
	Headers  []Header
	Body     []byte
}

// Schedule is a stored schedule. Its times are Unix seconds.
type Schedule struct {
	Name string
	// ID is the schedule's first version. A shard gives no version twice, also not to different schedules.
	ID, Version uint64
	ScheduleSpec
	// After is the time up to which nothing fires any more.
	After uint64
	// LastTime and LastAddress are those of the last message; 0 for none.
	LastTime    uint64
	LastAddress Address
	// Fired counts the stored times, and Skipped those that SkipIfPending has left out.
	Fired, Skipped uint64

	// The fields below are kept from LevelKeep on.

	// Wall is the wall time of the last time that was stored or skipped, and WallAt is that time; 0 for none.
	Wall, WallAt uint64
	// SkippedInRow counts the times that have met a pending run since the last stored time or restart, and
	// SkippingSince is the first of them.
	SkippedInRow, SkippingSince uint64
	// OtherRuns are the messages beside LastAddress that may be pending, in rising order (schedule_runs.go).
	OtherRuns []Address
}

// Firing says how a leader has worked out the times of a publish.
type Firing struct {
	// After is that of the record which the leader has read.
	After uint64
	// Wall is what the zone's clocks show at the first time, in seconds; 0 without a zone. All times of the publish
	// have the same offset.
	Wall uint64
	// Superseded counts earlier due times that SkipIfPending leaves out.
	Superseded uint32
}

func (f *Firing) append(dst []byte) []byte {
	return appendUint(appendUint(appendUint(dst, f.After), f.Wall), f.Superseded)
}

func (d *decoder) firing() *Firing {
	return &Firing{After: d.uint64("after"), Wall: d.uint64("wall"), Superseded: d.uint32("superseded")}
}

// ScheduleChange puts or deletes a schedule. It rides in a Retention.
type ScheduleChange struct {
	Name            string
	ExpectedVersion uint64        // 0: there is no such schedule
	Spec            *ScheduleSpec // nil deletes
	// Restart makes the schedule count from the command's stamp, as a new one does.
	Restart bool
}

// Bytes is what counts against MaxScheduleBytes.
func (s *ScheduleSpec) Bytes() int { return (&Message{Headers: s.Headers, Body: s.Body}).Bytes() }

// Equal says whether two specifications have the same encoding.
func (s *ScheduleSpec) Equal(other *ScheduleSpec) bool {
	return bytes.Equal(s.append(nil), other.append(nil))
}

// Validate joins every problem, each naming its field and bounds. The meaning of Cron and Zone is not checked.
func (s *ScheduleSpec) Validate() error {
	var p problems
	p.check((s.Cron == "") != (s.EverySeconds == 0), "exactly one of Cron and EverySeconds is needed")
	p.between("length of Cron", uint64(len(s.Cron)), 0, MaxScheduleText)
	p.between("length of Zone", uint64(len(s.Zone)), 0, MaxScheduleText)
	p.between("EverySeconds", s.EverySeconds, 0, MaxTTLMs/1000)
	p.between("Missed", uint64(s.Missed), 0, uint64(MissedNone))
	p.between("Priority", uint64(s.Priority), 0, MaxPriority)
	p.between("TTLMs", s.TTLMs, 0, MaxTTLMs)
	p.between("number of Headers", uint64(len(s.Headers)), 0, MaxScheduleHeaders)
	p.between("size of Body and Headers", uint64(s.Bytes()), 0, MaxScheduleBytes)
	if err := validateHeaders(s.Headers); err != nil {
		p = append(p, err)
	}
	return errors.Join(p...)
}

func (c *ScheduleChange) validate() *code.Error {
	if err := ValidateName(c.Name); err != nil {
		return within(code.Of(err), "Schedule.Name")
	}
	if c.Spec == nil {
		return nil
	}
	if err := c.Spec.Validate(); err != nil {
		return invalid("Schedule.Spec: %v", err)
	}
	return nil
}

func (s *ScheduleSpec) append(dst []byte) []byte {
	dst = appendUint(appendBytes(appendBytes(dst, s.Cron), s.Zone), s.EverySeconds)
	flags := flagIf(s.SkipIfPending, flagSkipIfPending) | flagIf(s.Crontab, flagCrontab)
	dst = appendBool(append(dst, byte(s.Missed), flags), s.Paused)
	dst = appendUint(append(dst, s.Priority), s.TTLMs)
	return appendBytes(appendHeaders(dst, s.Headers), s.Body)
}

func (d *decoder) scheduleSpec() (s ScheduleSpec) {
	s.Cron, s.Zone = d.string("cron", MaxScheduleText), d.string("zone", MaxScheduleText)
	s.EverySeconds, s.Missed = d.uint64("every"), Missed(d.enum("missed", uint8(MissedNone)))
	flags := d.enum("schedule flags", flagSkipIfPending|flagCrontab)
	s.SkipIfPending, s.Crontab = flags&flagSkipIfPending != 0, flags&flagCrontab != 0
	s.Paused, s.Priority, s.TTLMs = d.bool("paused"), d.enum("priority", MaxPriority), d.uint64("ttl")
	s.Headers, s.Body = d.headers(), d.bytes("body", MaxScheduleBytes)
	return s
}

func (c *ScheduleChange) append(dst []byte) []byte {
	dst = appendBool(appendUint(appendBytes(dst, c.Name), c.ExpectedVersion), c.Restart)
	if dst = appendBool(dst, c.Spec != nil); c.Spec != nil {
		dst = c.Spec.append(dst)
	}
	return dst
}

func (d *decoder) scheduleChange() *ScheduleChange {
	c := &ScheduleChange{
		Name: d.string("schedule", MaxNameBytes), ExpectedVersion: d.uint64("expected version"),
		Restart: d.bool("restart"),
	}
	if d.bool("spec") {
		c.Spec = new(d.scheduleSpec())
	}
	return c
}

func appendScheduleKey(dst []byte, name string) []byte {
	return append(append(dst, kindSchedule), name...)
}

func (s *Schedule) format() byte {
	if s.Crontab || s.Wall|s.WallAt|s.SkippedInRow|s.SkippingSince != 0 || len(s.OtherRuns) > 0 {
		return scheduleFormat2
	}
	return scheduleFormat
}

func (s *Schedule) encode(dst []byte) []byte {
	if dst = append(dst, s.format()); s.format() == scheduleFormat2 {
		for _, n := range [...]uint64{s.Wall, s.WallAt, s.SkippedInRow, s.SkippingSince} {
			dst = appendUint(dst, n)
		}
		dst = appendAddresses(dst, s.OtherRuns)
	}
	for _, n := range [...]uint64{s.ID, s.Version, s.After, s.LastTime, uint64(s.LastAddress), s.Fired, s.Skipped} {
		dst = appendUint(dst, n)
	}
	return s.append(dst)
}

// decode keeps the name, which is in the key. The result aliases nothing.
func (s *Schedule) decode(b []byte) error {
	d := decoder{b: bytes.Clone(b)}
	*s = Schedule{Name: s.Name}
	format := d.enumFrom("schedule format", scheduleFormat, scheduleFormat2)
	if format == scheduleFormat2 {
		s.Wall, s.WallAt = d.uint64("wall"), d.uint64("wall at")
		s.SkippedInRow, s.SkippingSince = d.uint64("skipped in row"), d.uint64("skipping since")
		s.OtherRuns = d.addresses("other runs")
	}
	s.ID, s.Version, s.After, s.LastTime = d.uint64("id"), d.uint64("version"), d.uint64("after"), d.uint64("last time")
	s.LastAddress, s.Fired, s.Skipped = d.address("last address"), d.uint64("fired"), d.uint64("skipped")
	if s.ScheduleSpec = d.scheduleSpec(); format != s.format() {
		d.failf("format %d does not fit the fields", format)
	}
	if err := errors.Join(d.finish(), s.Validate()); err != nil {
		return corruptf("schedule: %v", err)
	}
	return nil
}

// Schedule reads one schedule.
func (s *QueueStateMachine) Schedule(name string) (_ Schedule, ok bool, err error) {
	if s.Meta().Schedules == 0 { // also during an import
		return Schedule{}, false, nil
	}
	one := Schedule{Name: name}
	ok, err = s.shard.View(appendScheduleKey(nil, name), one.decode)
	return one, ok, err
}

// Schedules lists at most limit schedules whose names sort after one.
func (s *QueueStateMachine) Schedules(after string, limit int) (list []Schedule, err error) {
	defer recoverFault(&err)
	if s.Meta().Schedules == 0 {
		return nil, nil
	}
	v := s.shortView(0)
	defer v.close()
	it := openIter(v.snap, append(appendScheduleKey(nil, after), 0), []byte{kindSchedule + 1})
	defer it.Close()
	for ok := it.First(); ok && len(list) < limit; ok = it.Next() {
		value, err := it.Value()
		check(err)
		one := Schedule{Name: string(it.Key()[1:])}
		check(one.decode(value))
		list = append(list, one)
	}
	return list, it.Err()
}

// schedules checks invariant 13.
func (c *checker) schedules() {
	var n, size uint64
	c.each(kindSchedule, func(key, value []byte) {
		var s Schedule
		check(s.decode(value))
		invariant(13, s.Version <= c.meta.scheduleVersion && s.LastAddress <= c.meta.Last,
			"schedule %q has version %d and last address %s", key[1:], s.Version, s.LastAddress)
		invariant(13, slices.Max(s.runs()) <= c.meta.Last, "schedule %q has the runs %v", key[1:], s.OtherRuns)
		n, size = n+1, size+uint64(s.Bytes())
	})
	sameCounts(13, tally{"schedules", c.meta.Schedules, n}, tally{"bytes of schedules", c.meta.scheduleBytes, size})
}
