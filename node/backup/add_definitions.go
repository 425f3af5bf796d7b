package backup

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// addGroups creates the saved groups that the live queue lacks. Such a group also gets the live queue's stored
// messages. An existing group keeps its options.
func (a *addition) addGroups(ctx context.Context, live, saved *tierqv1.Queue) error {
	j := a.job
	for _, g := range saved.Groups {
		config := proto.CloneOf(g.Config)
		config.DeadLetterQueue = j.groups[g.Name].DeadLetterQueue
		config.Paused = config.Paused || j.o.Paused
		if i := slices.IndexFunc(live.Groups, func(l *tierqv1.Group) bool { return l.Name == g.Name }); i >= 0 {
			has := proto.CloneOf(live.Groups[i].Config)
			has.Paused = has.Paused || j.o.Paused
			a.noteOptions("group "+g.Name+" of "+j.label, has, config)
			continue
		}
		if err := a.createGroup(ctx, g.Name, config); err != nil {
			return err
		}
		if live.LastAddress > 0 && len(live.Groups) > 0 && live.Options.GetMode() != tierqv1.QueueMode_QUEUE_MODE_LOG {
			j.warnNow("group %s of %s is created only now, and misses the new messages that the other groups have "+
				"finished", g.Name, j.label)
		}
	}
	return nil
}

// pauseGroups pauses the groups that get saved messages, if the restore asks for that.
func (a *addition) pauseGroups(ctx context.Context, live *tierqv1.Queue) error {
	j := a.job
	if !j.o.Paused {
		return nil
	}
	names := j.groupNames()
	if len(names) == 0 {
		for _, g := range live.Groups {
			names = append(names, g.Name)
		}
	}
	if len(names) == 0 {
		j.warnOfNoPause()
	}
	for _, name := range names {
		if _, err := a.to.PauseGroup(ctx, live.Name, name); err != nil {
			return err
		}
	}
	return nil
}

// createGroup leaves out a dead-letter queue that does not exist, and accepts a group that a worker has just created.
func (a *addition) createGroup(ctx context.Context, name string, config *tierqv1.GroupConfig) error {
	j := a.job
	if to := config.DeadLetterQueue; to != "" {
		if _, err := a.to.LocateQueue(ctx, to); code.Is(err, code.UnknownQueue) {
			config.DeadLetterQueue = ""
			j.warnNow("group %s of %s keeps its dead letters, because its dead-letter queue %s does not exist", name,
				j.label, to)
		}
	}
	if a.live.Options.GetOrdering() == tierqv1.Ordering_ORDERING_KEY {
		config.Fair = false
	} else {
		config.KeyBatches = false
	}
	_, err := a.to.CreateGroup(ctx, &tierqv1.CreateGroupRequest{Queue: j.id.Name, Name: name, Config: config})
	if code.Is(err, code.GroupExistsMismatch) {
		return nil
	}
	return err
}

// addSchedules creates the saved schedules that the live queue lacks. They make up for no missed run.
func (a *addition) addSchedules(ctx context.Context) error {
	j := a.job
	if len(j.pausedSchedule) == 0 {
		return nil
	}
	saved, err := a.to.ListSchedules(ctx, a.temporary.Name)
	if err != nil {
		return err
	}
	live, err := a.to.ListSchedules(ctx, j.id.Name)
	if err != nil {
		return err
	}
	for _, s := range saved {
		s.Spec.Paused = j.pausedSchedule[s.Name]
		if i := slices.IndexFunc(live, func(l *tierqv1.Schedule) bool { return l.Name == s.Name }); i >= 0 {
			a.noteOptions("schedule "+s.Name+" of "+j.label, live[i].Spec, s.Spec)
			continue
		}
		_, err := a.to.PutSchedule(ctx, &tierqv1.PutScheduleRequest{Queue: j.id.Name, Name: s.Name, Spec: s.Spec})
		if err != nil {
			return err
		}
	}
	return nil
}

// noteOptions names the fields in which live options differ from the saved ones.
func (a *addition) noteOptions(what string, live, saved proto.Message) {
	var differing []string
	l, s := live.ProtoReflect(), saved.ProtoReflect()
	for i := range l.Descriptor().Fields().Len() {
		if f := l.Descriptor().Fields().Get(i); f.Name() != "version" && !l.Get(f).Equal(s.Get(f)) {
			differing = append(differing, strings.TrimSuffix(strings.TrimSuffix(string(f.Name()), "_ms"), "_permille"))
		}
	}
	if len(differing) > 0 {
		a.job.warnNow("%s keeps its options, which differ from the saved ones in %s", what,
			strings.Join(differing, ", "))
	}
}
