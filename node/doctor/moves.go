package doctor

import (
	"fmt"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// moves says which replicas are lost or damaged, and what is done about it.
func (e *Examination) moves(moves []*tierqv1.ReplicaMove) {
	sound := true
	for _, m := range moves {
		p, wrong := moveProblem(m)
		if !wrong {
			continue
		}
		sound = false
		if f := e.find(p, moveSubject(m).because(e.moveCause(m))); f != nil {
			f.Detail = moveText(m)
		}
	}
	if sound {
		e.pass(replicaReplaced)
	}
}

func moveProblem(m *tierqv1.ReplicaMove) (p problem, wrong bool) {
	if m.Step == "blocked" {
		return moveBlocked, true
	}
	switch m.Why {
	case "lost", "damaged", "quarantined", "rebuild", "silent":
		return replicaReplaced, true
	}
	return 0, false
}

// moveSubject always names the tenant, because the moves are those of the whole fleet.
func moveSubject(m *tierqv1.ReplicaMove) subject {
	if m.Queue == "" {
		return subject{name: "(catalog)", host: m.FromHost}
	}
	p := Partition{m.Tenant, m.Queue, m.Partition}
	return subject{Partition: p, name: p.prefix() + p.String(), host: m.FromHost}
}

func moveText(m *tierqv1.ReplicaMove) string {
	if m.Why == "replicate" {
		return "its next replica cannot be added now: " + m.Reason
	}
	if m.Why == "layout" {
		return "its layout cannot be changed now: " + m.Reason
	}
	if m.Why == "voters" {
		return "its voters cannot be changed now: " + m.Reason
	}
	what := fmt.Sprintf("the replica on host %d", m.FromHost)
	switch m.Why {
	case "lost", "damaged", "quarantined", "silent":
		what += " is " + m.Why
	case "draining":
		what += " is to leave its host"
	case "rebuild":
		what += " is to be rebuilt"
	default:
		what += " is to move"
	}
	switch {
	case m.Step == "blocked":
		return fmt.Sprintf("%s and cannot be replaced now: %s", what, m.Reason)
	case m.ToHost == 0:
		return fmt.Sprintf("%s, and is removed without a replacement: %s", what, m.Step)
	case m.ToHost == m.FromHost && RebuildStep(m.Step) != "":
		return fmt.Sprintf("%s, and is rebuilt there: %s", what, RebuildStep(m.Step))
	}
	return fmt.Sprintf("%s, and is replaced on host %d: %s", what, m.ToHost, m.Step)
}

// RebuildStep puts the step of a ReplicaMove that stays on its host into words. An unknown step gives "".
func RebuildStep(step string) string { return rebuildSteps[step] }

var rebuildSteps = map[string]string{
	"planned":  "waits until the fleet has fewer moves under way",
	"blocked":  "cannot be done now",
	"yield":    "moves its homes to other hosts",
	"clear":    "leaves the shard",
	"wipe":     "removes its data",
	"add":      "the new replica is added",
	"catch-up": "the new replica catches up",
}
