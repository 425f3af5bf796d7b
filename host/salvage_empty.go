package host

import (
	"errors"
	"fmt"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/store"
)

// SalvageGroups is the groups of one partition, for the lost partitions of the same queue. The zero value has none.
type SalvageGroups struct{ commands []queue.Command }

// Groups reads the groups of the state that Stream would save. work is as for Stream.
func (s *Salvage) Groups(sh SalvageShard, work string) (out SalvageGroups, err error) {
	err = s.rebuild(sh, work, func(m *queue.QueueStateMachine) error {
		meta := m.Meta()
		out.commands = append(out.commands, &queue.Retention{Stamp: meta.Clock, FormatLevel: meta.FormatLevel})
		for _, g := range m.Groups() {
			out.commands = append(out.commands, &queue.Group{
				Stamp: meta.Clock, Op: queue.GroupCreate, OperationID: uint64(g.ID), Name: g.Name,
				Start: m.CreatedStart(g.ID), Config: g.Config, FirstHome: sh.Replica,
			})
		}
		return nil
	})
	return out, err
}

// StreamEmpty is Salvage.Stream for a lost partition. The state has the queue's options, the groups and no message.
func (g SalvageGroups) StreamEmpty(sh SalvageShard, work string, save func(*queue.Frozen) error) (err error) {
	st, err := store.Open(work, store.Options{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, st.Close()) }()
	m, err := openState(st, sh.Shard)
	if err != nil {
		return err
	}
	if err := begin(sh, m); err != nil {
		return err
	}
	for _, c := range g.commands {
		cmd, err := queue.EncodeCommand(nil, c)
		if err != nil {
			return err
		}
		if r, err := m.Apply(m.Meta().Applied+1, cmd); err != nil {
			return err
		} else if r.Code != code.OK {
			return fmt.Errorf("copy the groups of another partition: %w", code.New(r.Code, ""))
		}
	}
	return saveFrozen(m, save)
}

func saveFrozen(m *queue.QueueStateMachine, save func(*queue.Frozen) error) error {
	z := m.Freeze()
	return errors.Join(save(z), z.Close())
}

// IsDamagedState says whether an error of a Salvage means that one replica's stored state cannot be read.
func IsDamagedState(err error) bool { return errors.Is(err, queue.ErrCorrupt) || store.IsDamaged(err) }
