package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/definitions"
	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// A new command or flag belongs here, or in a list of flagcheck.go. Options of queues and groups are strict.
func TestEveryFlagHasARuleForEmptyAndRepeatedValues(t *testing.T) {
	changing := strings.Fields(`
		apply dead-cancel dead-purge dead-redrive delayed-cancel delayed-reschedule doctor group-claim group-configure
		group-create group-delete group-lift group-move group-pause group-reset group-resume host-drain
		host-pause-repair host-remove host-token message-bury message-recover message-remove message-retry
		queue-configure queue-create schedule-create message-move message-move-cancel message-cancel
		queue-delete queue-grow queue-pause queue-purge queue-resume rebalance receive replicate schedule-delete
		schedule-pause schedule-put schedule-resume schedule-run send settle-ack settle-extend settle-nack settle-reject
		settle-release shard-rebuild shard-recover shard-release snapshot-restore snapshot-save tenant-configure
		tenant-create tenant-delete tenant-put token-create token-revoke init init-add init-renew snapshot-run work
		snapshot-prune host-standby`)
	strict := strings.Fields(`
		add paused
		abort accept accept-clock ack all as atomic cancel catalog consumer delay dry-run due every expect-last file
		follow for from from-tenant group header hold home host key limit lines lost max min-idle missed moved older
		other partition partitions priority queue raw reason release replace replicas role since skip-if-pending sqs
		start state take-held tenant text to unordered until witnesses yes zone dir full new-ca san witness keep
		concurrency content-type drain header-file hold-for job-timeout metrics ready-url url across-homes
		to-queue to-group keep-dead former-queue former-group
		key-base64 retry whole-group prune refill late interrupt off`)
	for _, o := range slices.Concat(definitions.OptionsOf(&tierqv1.QueueOptions{}),
		definitions.OptionsOf(&tierqv1.GroupConfig{}), definitions.OptionsOf(&tierqv1.Tenant{})) {
		strict = append(strict, o.Flag())
	}
	a := &cli.App{Err: io.Discard}
	eachCommand(rootCommand(a), func(c *cobra.Command) {
		changes := slices.Contains(changing, strings.ReplaceAll(commandWords(c), " ", "-"))
		assert.NotEqual(t, changes, isHarmless(c), c.CommandPath())
		assert.NoError(t, c.ParseFlags(nil))
		c.Flags().VisitAll(func(f *pflag.Flag) {
			flag, matters := "--"+f.Name+"=", changes && !flagIsIn(harmlessFlags, c, f)
			refused := func(line ...string) bool {
				err := checkFlags(a, c, line)
				return err != nil && assert.ErrorContains(t, err, "--"+f.Name+" is ")
			}
			isStrict := matters && !flagIsIn(emptyFlags, c, f)
			assert.False(t, isStrict && !slices.Contains(strict, f.Name), "classify %s %s", c.CommandPath(), flag)
			assert.Equal(t, []bool{isStrict, matters && !takesList(f), false},
				[]bool{refused(flag), refused(flag+"1", flag+"2"), refused(flag+"1", flag+"1")}, c.CommandPath()+flag)
		})
	})
}

// No host listens: each refusal comes before the first call.
func TestASlipWidensNoCommand(t *testing.T) {
	for want, line := range map[string]string{
		"--reason is empty": "dead purge q --group g --older 1ms --reason",
		"--group is empty":  "message remove q --all --group",
		"--tenant is empty": "queue delete q --tenant",
		"--as is empty":     "snapshot restore dir --queue q --replace --as",
		"--due is empty":    "send q x --due",
		"GROUP is empty":    "group delete q",
	} {
		requireUsage(t, want, line, "")
	}
	requireUsage(t, `--text is given twice, as "A" and "B"`, "message rm q --text A --text B")
	requireUsage(t, "--file is given twice", "apply -f a --file b")
}

func TestCommandsWarnOfLikelyMistakes(t *testing.T) {
	fleettest.Run(t, testCommandsWarnOfLikelyMistakes)
}

func testCommandsWarnOfLikelyMistakes(t *testing.T) {
	p := newPostOffice(t, "", "")
	for _, line := range []string{"group create q g", "group configure q w", "browse q", "message remove q --group g"} {
		p.prints(`warning: filter "type=order\.#" .* did you mean "type=order\.\*"`, line+" --filter type=order.#")
	}
	p.prints(`type=order\.#`, "group list q")
	p.prints("--text is given twice", "browse q --text a --text b")
	p.prints("warning: an interval counts from midnight UTC", "schedule put q s --every 1d --zone America/New_York")
	assert.Contains(t, p.typed("apply -f -", "queues: {name: q, groups: {name: g, filter: key=a}}"), `mean "$key=a"`)
}
