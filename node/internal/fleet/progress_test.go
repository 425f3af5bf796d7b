package fleet

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCaughtUp(t *testing.T) {
	leader := progress{applied: 9, alive: true, leads: true}
	for name, c := range map[string]struct {
		own        progress
		others     []progress
		now, final bool
	}{
		"leads":                        {progress{leads: true}, []progress{{unheard: true}}, true, true},
		"level with the leader":        {progress{applied: 9}, []progress{leader, {unheard: true}}, true, true},
		"behind the leader":            {progress{applied: 8}, []progress{leader}, false, false},
		"not proven":                   {progress{applied: 9, unproven: true}, []progress{leader}, false, false},
		"quarantined":                  {progress{barred: true}, []progress{leader}, true, true},
		"has just started":             {progress{applied: 9}, []progress{{unheard: true}}, false, false},
		"the others are down":          {progress{applied: 1}, []progress{{applied: 9, leads: true}}, true, false},
		"all start, and none is ahead": {progress{applied: 9}, []progress{{applied: 9, alive: true}}, true, false},
		"all start, and one is ahead":  {progress{applied: 8}, []progress{{applied: 9, alive: true}}, false, false},
		"a quarantined one is ahead":   {progress{}, []progress{{applied: 9, alive: true, barred: true}}, true, false},
	} {
		now, final := caughtUp(c.own, c.others)
		require.Equal(t, [2]bool{c.now, c.final}, [2]bool{now, final}, name)
	}
}

func TestAwaitsCopy(t *testing.T) {
	behind, level := progress{applied: 8, alive: true, votes: true}, progress{applied: 9, alive: true, votes: true}
	for name, c := range map[string]struct {
		others []progress
		waits  bool
	}{
		"a single server":     {nil, false},
		"in sync":             {[]progress{level}, false},
		"behind":              {[]progress{behind}, true},
		"one of two is level": {[]progress{behind, level}, false},
		"the level one died":  {[]progress{behind, {applied: 9, votes: true}}, true},
		"down":                {[]progress{{votes: true}}, false},
		"quarantined":         {[]progress{{alive: true, votes: true, barred: true}}, false},
		"not proven":          {[]progress{{applied: 9, alive: true, votes: true, unproven: true}}, true},
		"no vote yet":         {[]progress{{applied: 9, alive: true}}, true},
	} {
		require.Equal(t, c.waits, awaitsCopy(progress{leads: true}, c.others, 9), name)
		require.False(t, awaitsCopy(progress{}, c.others, 9), "a follower: %s", name)
	}
}
