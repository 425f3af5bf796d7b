package login

import (
	"fmt"
	"slices"
	"time"

	"github.com/tierq/tierq/node/notation"
)

// Trouble is a kind of Problem.
type Trouble uint8

const (
	// NoKeys means that the host cannot read the issuer's keys, and has none.
	NoKeys Trouble = iota + 1
	// StaleKeys means that the host cannot read the issuer's keys, and uses earlier ones.
	StaleKeys
	// NoUsableKey means that the issuer's key set is empty, or that all its keys are skipped.
	NoUsableKey
)

// Problem is what keeps a host from following one issuer.
type Problem struct {
	Trouble Trouble
	Detail  string
}

// Problems returns at most one problem for each issuer. It never waits for a fetch or a write.
func (v *Verifier) Problems() (problems []Problem) {
	for _, i := range v.issuers {
		trouble, text := i.trouble()
		p := Problem{trouble, fmt.Sprintf("issuer %s: %s", i.Name, text)}
		if trouble != 0 && !slices.Contains(problems, p) { // An issuer is listed once for each audience.
			problems = append(problems, p)
		}
	}
	return problems
}

func (i issuer) trouble() (Trouble, string) {
	read, failure := i.ring.state()
	keys := i.ring.current()
	at := func(t time.Time) string { return t.UTC().Format(time.RFC3339) }
	switch {
	case keys == nil && failure != nil:
		return NoKeys, fmt.Sprintf("the host has no keys, and refuses all its JWTs: %.300v", failure)
	case keys == nil:
		return 0, "" // The first fetch is under way.
	case keys.unusable() != nil:
		return NoUsableKey, fmt.Sprintf("all its JWTs are refused: %v", keys.unusable())
	case failure == nil:
		return 0, ""
	case !keys.expires.IsZero():
		return StaleKeys, fmt.Sprintf("the host uses stored keys for another %s, until %s: %.300v",
			notation.FormatDuration(max(time.Until(keys.expires).Truncate(time.Minute), time.Minute)),
			at(keys.expires), failure)
	case i.JWKSFile == "" && time.Since(read) < storedKeysLife:
		return StaleKeys, fmt.Sprintf("the host uses the keys of %s while it runs, and after a restart until %s: "+
			"%.300v", at(read), at(read.Add(storedKeysLife)), failure)
	}
	return StaleKeys, fmt.Sprintf("the host uses the keys of %s, and loses them if it restarts: %.300v",
		at(read), failure)
}

// LacksKeys reports whether the keys of some issuer are unknown. An empty key set is known.
func (v *Verifier) LacksKeys() bool {
	return slices.ContainsFunc(v.issuers, func(i issuer) bool { return i.ring.current() == nil })
}
