package usermodel

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// story is one queue, its user, and the user's books.
type story struct {
	link
	books
	queue  string
	random *rand.Rand
	steps  []func(*story) error // to draw from
	began  time.Time
	// filters says that groups may have filters. A story with an almanac is only about a schedule.
	filters bool
	almanac *almanac
	// broad says that the story has all steps, and seeks to use every feature.
	broad bool
	used  map[feature]bool

	letterQueue       string // "": none
	letterLimit       int
	backup            *backup // that is under way
	restores          link    // to the tenant into which backups are restored
	restored, unsaved int     // claims that backups have held, and lacked

	acts   int // that have changed a message
	sums   int // of groups, that were compared
	serial int // of bodies and group names
	trace  []string
	err    error // has stopped the story
}

// repertoire lists what a user does, and how often. Each story leaves out some optional steps, so that no step always
// clears away what another has built.
var repertoire = []struct {
	step     func(*story) error
	weight   int
	optional bool
	feature  feature // that the step leads to
}{
	{(*story).publish, 12, false, recovery},
	{(*story).consumeSome, 5, true, ""},
	{(*story).consumeAll, 5, false, deadLetterQueues},
	{(*story).settleHeld, 2, true, ""},
	{(*story).createGroup, 2, false, applies},
	{(*story).useDefaultGroup, 1, true, ""},
	{(*story).resetGroup, 1, true, resets},
	{(*story).deleteGroup, 1, true, ""},
	{(*story).pauseGroup, 1, true, ""},
	{(*story).redrive, 3, false, ""},
	{(*story).purgeDead, 1, true, ""},
	{(*story).purge, 1, true, purges},
	{(*story).cancel, 1, true, ""},
	{(*story).reschedule, 2, true, ""},
	{(*story).configure, 1, true, ""},
	{(*story).changeLimits, 1, true, rateLimits},
	{(*story).changeFilter, 2, true, recovery},
	{(*story).act, 4, true, acts},
	{(*story).recoverUnmatched, 3, false, recovery},
	{(*story).recoverSkipped, 3, false, recovery},
	{(*story).redriveAll, 2, true, redrives},
	{(*story).apply, 1, true, applies},
	{(*story).beginBackup, 1, true, backups},
	{(*story).fireSchedule, 0, true, schedules},
}

func newStory(l link, queue string, random *rand.Rand, broad bool) *story {
	s := &story{link: l, queue: queue, random: random, began: l.clock(), broad: broad, used: map[feature]bool{}}
	s.dedupIDs, s.letters = map[string]*message{}, map[letter]bool{}
	s.options, s.filters = randomOptions(random), s.oneIn(2) || broad
	for _, r := range repertoire {
		if !r.optional || broad || s.oneIn(2) {
			for range r.weight {
				s.steps = append(s.steps, r.step)
			}
		}
	}
	return s
}

func randomOptions(r *rand.Rand) *pb.QueueOptions {
	o := &pb.QueueOptions{
		Mode:     pick(r, pb.QueueMode_QUEUE_MODE_WORK, pb.QueueMode_QUEUE_MODE_LOG),
		Ordering: pick(r, pb.Ordering_ORDERING_NONE, pb.Ordering_ORDERING_KEY),
		TtlMs:    randomQueueLife(r),
		DedupMs:  ms(pick(r, minutes(5, 60, 10_000)...)),
	}
	o.KeepUnmatchedMs = ms(pick(r, minutes(0, 0, 30)...))
	if r.IntN(4) == 0 {
		o.MaxMessages = 5 + r.Uint64N(20)
		o.Overflow = pick(r, pb.Overflow_OVERFLOW_REJECT, pb.Overflow_OVERFLOW_DROP_OLDEST)
	}
	if o.Mode == pb.QueueMode_QUEUE_MODE_LOG {
		o.RetainMs = ms(pick(r, minutes(0, 27, 100, 10_000)...))
		o.RetainMessages = pick[uint64](r, 0, 0, 0, 0, 12)
		o.RetainBytes = pick[uint64](r, 0, 0, 0, 0, 150)
	}
	return o
}

// tightOptions are those of a work queue, with a limit unless maxMessages is 0.
func tightOptions(r *rand.Rand, maxMessages uint64) *pb.QueueOptions {
	return &pb.QueueOptions{
		Mode: pb.QueueMode_QUEUE_MODE_WORK, Ordering: pb.Ordering_ORDERING_NONE, DedupMs: ms(5 * time.Minute),
		MaxMessages: maxMessages, Overflow: pick(r, pb.Overflow_OVERFLOW_REJECT, pb.Overflow_OVERFLOW_DROP_OLDEST),
	}
}

func randomQueueLife(r *rand.Rand) uint64 { return ms(pick(r, minutes(0, 0, 12, 40)...)) }

func (s *story) oneIn(n int) bool { return s.random.IntN(n) == 0 }

func (s *story) begin() error {
	s.note("create queue {%v}", s.options)
	request := &pb.CreateQueueRequest{Name: s.queue, Options: s.options}
	if _, err := repeatable(&s.link, api.CreateQueue, request); err != nil {
		return err
	}
	if s.almanac != nil {
		return s.changeSchedule()
	}
	if o := s.options; o.MaxMessages == 0 && o.RetainMessages+o.RetainBytes > 0 {
		if err := s.skipAddresses(retentionBlock - 15); err != nil {
			return err
		}
	}
	if s.broad || s.oneIn(3) {
		if err := s.openLetters(); err != nil {
			return err
		}
	}
	if s.broad || s.oneIn(2) {
		return s.createGroup()
	}
	return nil
}

func (s *story) round() error { return s.roundWithPause(-1) }

// roundWithPause pauses before the step with a number, if there is such a step.
func (s *story) roundWithPause(before int) error {
	if s.oneIn(8) {
		return nil // the queue is idle
	}
	var steps []func(*story) error
	for range stepsPerRound {
		steps = append(steps, pick(s.random, s.steps...))
	}
	defer func() { // A fault leaves no save behind.
		if s.backup != nil {
			<-s.backup.done
		}
	}()
	steps = append(steps, s.unusedSteps()...)
	for i, step := range steps {
		if i == before {
			s.pause()
		}
		if err := step(s); err != nil {
			return err
		}
		if err := s.followBackup(i == len(steps)-1); err != nil {
			return err
		}
	}
	return s.auditSums(false)
}

// finish asks for everything that is still owed, also to a group that comes last.
func (s *story) finish() error {
	if s.almanac != nil {
		return s.auditSchedule()
	}
	if s.options.Paused {
		if err := s.setOptions(func(o *pb.QueueOptions) { o.Paused = false }); err != nil {
			return err
		}
	}
	if err := s.addGroup(&pb.Start{At: "earliest"}); err != nil {
		return err
	}
	for _, g := range s.groups {
		if err := s.setPaused(g, false); err != nil {
			return err
		}
		if !g.config.Limits.IsEmpty() {
			if err := s.setLimits(g, &pb.Limits{}); err != nil {
				return err
			}
		}
		if err := s.drain(g, []verb{ack}); err != nil {
			return err
		}
	}
	return s.auditSums(true)
}

// change makes a call that changes the queue. The books' old state may have held until the answer, so change notes
// what that state allowed before the caller enters the new state.
func change[Q, A any](s *story, m method[Q, A], request *Q) (*A, error) {
	answer, err := call(&s.link, m, request, false)
	s.noteEnds(s.during)
	return answer, err
}

func (s *story) note(format string, args ...any) {
	at := s.clock().Sub(s.began).Round(10 * time.Millisecond)
	s.trace = append(s.trace, fmt.Sprintf("%14v  ", at)+fmt.Sprintf(format, args...))
}

func (s *story) report() error {
	return fmt.Errorf("%s: %w\n%s\nthe story stops", s.queue, s.err, strings.Join(s.trace, "\n"))
}
