package main

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
)

func TestDoctorPrintsEachCauseOnce(t *testing.T) { fleettest.Run(t, testDoctorPrintsEachCauseOnce) }

func testDoctorPrintsEachCauseOnce(t *testing.T) {
	f := nodetest.NewFleet(t)
	typed, await := onATerminal(t, f)
	typed("queue create small --max-messages 1", "")
	typed("send small x", "")
	f.Kill(2)
	link := `http://[\d.:]+/console/runbook\.html#rb-`
	await(`^URGENT  Queue small is full or nearly full \[limits\]\n`+
		`.*small/0.*\n.*tierq queue configure small --max-messages 2.*\n +RB-15: `+link+`15\n\n`+
		`WARN    Host 2 is silent \[hosts\]\n( .*\n)+ +Related findings:\n( .*\n)*.*\[next-loss\]\n( .*\n)*\n`+
		`Checks: \d+ ok, \d+ warn, 0 fail\.`, "doctor")
	require.Regexp(t, regexp.MustCompile(`(?ms)^CHECK .*^hosts +warn +host 2.*^next-loss +warn`),
		typed("doctor --view rows", ""))
	require.Regexp(t, `\{"check":"limits","result":"warn","subject":"small/0","detail":"[^{]*","runbook":"`+link+`15"\}`,
		typed("doctor --json", ""))
	require.Contains(t, typed("doctor --view cards", ""), `--view "cards": write causes or rows`)
	require.Contains(t, typed("doctor --view causes --json", ""), "leave out --view or --json")
}
