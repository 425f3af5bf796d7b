package definitions

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"gopkg.in/yaml.v3"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/notation"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// scheduleSpec is a whole schedule: a key that is left out has its default. Only a pause stays.
type scheduleSpec struct {
	Name          string        `yaml:"name"`
	Cron          string        `yaml:"cron"`
	Every         time.Duration `yaml:"every"`
	Zone          string        `yaml:"zone"`
	Missed        string        `yaml:"missed"`
	SkipIfPending bool          `yaml:"skip_if_pending"`
	Body          string        `yaml:"body"`
	BodyBase64    string        `yaml:"body_base64"`
	Headers       []headerSpec  `yaml:"headers"`
	Priority      uint32        `yaml:"priority"`
	TTL           time.Duration `yaml:"ttl"`
	Paused        *bool         `yaml:"paused"`

	key  string
	want *tierqv1.ScheduleSpec
}

type headerSpec struct {
	Name        string `yaml:"name"`
	Value       string `yaml:"value"`
	ValueBase64 string `yaml:"value_base64"`
}

// MissedWords are the policies for missed times, by their numbers in the protocol.
var MissedWords = []string{"latest", "all", "none"}

// MissedWord names a policy.
func MissedWord(m tierqv1.Missed) string {
	return strings.ToLower(strings.TrimPrefix(m.String(), "MISSED_"))
}

// CheckSchedule returns the field of a schedule that a host would refuse, as the file spells it, and why; "" for none.
func CheckSchedule(spec *tierqv1.ScheduleSpec) (key, why string) {
	if _, err := api.ScheduleSpecOf(spec); err != nil {
		key, why, _ = strings.Cut(code.Of(err).Text, ": ")
	}
	return strings.TrimSuffix(key, "_ms"), why
}

func (f *File) checkSchedules(q *queueSpec) {
	names := map[string]string{}
	for i := range q.Schedules {
		s := &q.Schedules[i]
		s.key = fmt.Sprintf("%s.schedules[%d]", q.key, i)
		f.checkName(s.key, s.Name, queue.ValidName(s.Name), names)
		missed := slices.Index(MissedWords, strings.ToLower(cmp.Or(s.Missed, MissedWords[0])))
		if missed < 0 {
			f.refuse(s.key+".missed", "%.40q: write latest, all or none", s.Missed)
		}
		s.want = (&tierqv1.ScheduleSpec{
			Cron: s.Cron, EveryMs: f.millis(s.key+".every", s.Every), Zone: s.Zone,
			Missed: tierqv1.Missed(max(missed, 0)), SkipIfPending: s.SkipIfPending, Priority: s.Priority,
			Body: f.bytes(s.key+".body", s.Body, s.BodyBase64), TtlMs: f.millis(s.key+".ttl", s.TTL),
		}).Canonical()
		for j, h := range s.Headers {
			value := f.bytes(fmt.Sprintf("%s.headers[%d].value", s.key, j), h.Value, h.ValueBase64)
			s.want.Headers = append(s.want.Headers, &tierqv1.Header{Name: h.Name, Value: value})
		}
		switch key, why := CheckSchedule(s.want); {
		case strings.Contains(key, " "): // of two keys
			f.refuse(s.key, "%s: %s", key, why)
		case key != "":
			f.refuse(s.key+"."+key, "%s", why)
		default:
			f.note(f.text.Line(s.key+".zone"), ScheduleWarnings(s.want)...)
		}
	}
}

func (f *File) millis(key string, d time.Duration) uint64 {
	ms, err := millis(d)
	if err != nil {
		f.refuse(key, "%v", err)
	}
	return ms
}

// bytes reads a value that the file has as text under key, or else in base64.
func (f *File) bytes(key, text, encoded string) []byte {
	if encoded == "" {
		return []byte(text)
	}
	value, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil || text != "" {
		f.refuse(key+"_base64", "write either the text, or here what `base64 -w0` prints")
	}
	return value
}

// schedulesOf lists a queue's schedules. A fleet with an older host has none.
func schedulesOf(ctx context.Context, c *client.Client, queue string) ([]*tierqv1.Schedule, error) {
	list, err := c.ListSchedules(ctx, queue)
	if code.Is(err, code.Malformed) {
		return nil, nil
	}
	return list, err
}

// planSchedules follows the queue's groups, so that the first message finds them.
// limitsKeys says that one of the file's groups has per-key limits.
func (t *tenantPlanner) planSchedules(q *queueSpec, limitsKeys bool) {
	have := map[string]*tierqv1.ScheduleSpec{}
	for _, s := range t.schedules[q.Name] {
		have[s.Name] = s.Spec
		if slices.ContainsFunc(q.Schedules, func(d scheduleSpec) bool { return d.Name == s.Name }) || !t.covers(q) {
			continue
		}
		state, key := "goes on firing", q.key
		if s.Spec.Paused {
			state = "stays paused"
		}
		if q.Schedules != nil {
			key += ".schedules"
		}
		note := fmt.Sprintf("line %d: the file lacks schedule %s, which %s until --prune or %s deletes it",
			t.text.Line(key), s.Name, state, advice.In(t.spec.Name, "tierq schedule delete %s %s", q.Name, s.Name))
		c := Change{Kind: "schedule", Queue: q.Name, Schedule: s.Name, stage: stageGroups + t.hops[q.Name]}
		t.prune(c, note, func(ctx context.Context) error { return t.client.DeleteSchedule(ctx, q.Name, s.Name) })
	}
	for i := range q.Schedules {
		s := &q.Schedules[i]
		if s.Priority != 0 && t.isKeyed(q) {
			t.refuse(s.key+".priority", "queue %s has key order: leave the key out", q.Name)
		}
		c := t.changeSchedule(q.Name, s, have[s.Name])
		if c.Action == Create {
			t.previewSchedule(&c, q, limitsKeys)
		}
		t.add(c)
	}
}

// changeSchedule takes nil for a new schedule.
func (t *tenantPlanner) changeSchedule(queue string, s *scheduleSpec, have *tierqv1.ScheduleSpec) Change {
	c := Change{Action: Update, Kind: "schedule", Tenant: t.spec.Name, Queue: queue, Schedule: s.Name}
	if c.stage = stageGroups + t.hops[queue]; have == nil {
		c.Action = Create
	}
	want := s.want.Canonical()
	want.Paused = *cmp.Or(s.Paused, new(have.GetPaused()))
	from := scheduleTexts(have.Canonical())
	for i, to := range scheduleTexts(want) {
		if from[i] != to {
			c.Options = append(c.Options, Difference{Option: to.key, Old: &from[i].text, New: to.text})
		}
	}
	c.do = func(ctx context.Context) error {
		put, err := t.client.PutSchedule(ctx, &tierqv1.PutScheduleRequest{Queue: queue, Name: s.Name, Spec: want})
		switch {
		case err != nil || s.Paused == nil || put.Schedule.GetSpec().GetPaused() == want.Paused:
		case want.Paused:
			_, err = t.client.PauseSchedule(ctx, queue, s.Name)
		default:
			_, err = t.client.ResumeSchedule(ctx, queue, s.Name)
		}
		return err
	}
	return c
}

// DifferingScheduleKeys returns the keys of a file in which two schedules differ. A pause is no difference.
func DifferingScheduleKeys(a, b *tierqv1.ScheduleSpec) (keys []string) {
	others := scheduleTexts(b.Canonical())
	for i, part := range scheduleTexts(a.Canonical()) {
		if part != others[i] && part.key != "paused" {
			keys = append(keys, part.key)
		}
	}
	return keys
}

type keyText struct{ key, text string }

// scheduleTexts writes each part of a schedule for a plan. Different values have different texts.
func scheduleTexts(s *tierqv1.ScheduleSpec) []keyText {
	var headers []string
	for _, h := range s.Headers {
		headers = append(headers, fmt.Sprintf("%q=%q", h.Name, h.Value))
	}
	return []keyText{
		{"cron", strconv.Quote(s.Cron)}, {"every", duration(s.EveryMs)}, {"zone", s.Zone},
		{"missed", MissedWord(s.Missed)}, {"skip_if_pending", fmt.Sprint(s.SkipIfPending)},
		{"body", fmt.Sprintf("%q", s.Body)}, {"headers", "[" + strings.Join(headers, ", ") + "]"},
		{"priority", fmt.Sprint(s.Priority)}, {"ttl", duration(s.TtlMs)}, {"paused", fmt.Sprint(s.Paused)},
	}
}

func duration(ms uint64) string { return notation.FormatDuration(time.Duration(ms) * time.Millisecond) }

// addSchedules leaves out the defaults, because a schedule of a file is whole.
func addSchedules(to *yaml.Node, schedules []*tierqv1.Schedule) {
	if len(schedules) == 0 {
		return
	}
	list, defaults := sequence(), scheduleTexts(new(tierqv1.ScheduleSpec).Canonical())
	put(to, "schedules", list)
	for _, s := range schedules {
		node := named(list, s.Name)
		for i, part := range scheduleTexts(s.Spec) {
			switch {
			case part == defaults[i]:
			case part.key == "cron":
				put(node, part.key, quotable(s.Spec.Cron))
			case part.key == "body":
				putBytes(node, part.key, s.Spec.Body)
			case part.key == "headers":
				put(node, part.key, headerList(s.Spec.Headers))
			default:
				put(node, part.key, plain(part.text))
			}
		}
	}
}

func headerList(headers []*tierqv1.Header) *yaml.Node {
	list := sequence()
	for _, h := range headers {
		header := mapping()
		header.Style = yaml.FlowStyle
		put(header, "name", literal(h.Name))
		putBytes(header, "value", h.Value)
		list.Content = append(list.Content, header)
	}
	return list
}

func putBytes(node *yaml.Node, key string, value []byte) {
	if utf8.Valid(value) {
		put(node, key, literal(string(value)))
	} else {
		put(node, key+"_base64", quotable(base64.StdEncoding.EncodeToString(value)))
	}
}
