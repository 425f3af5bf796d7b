package doctor

import (
	"context"
	"time"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/queue/client"
)

// acceptClock implements --accept-clock. It shows a host's system clock and its offset from the other hosts. If the
// user has confirmed with --yes, it also tells the host to accept that clock as correct.
func acceptClock(ctx context.Context, a *cli.App, text string, yes bool) error {
	id, err := cli.ParseHostID(text)
	if err != nil {
		return err
	}
	return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		r, err := c.AcceptClock(ctx, id, !yes)
		if err != nil {
			return err
		}
		t := cli.NewTable("HOST", "CLOCK", "GOES_BY", "OTHERS_AHEAD_MS", "OTHERS", "REFUSED", "ACCEPTED")
		at := func(ms uint64) string { return time.UnixMilli(int64(ms)).UTC().Format("2006-01-02T15:04:05.000Z") }
		t.AddRow(r.Host, at(r.WallUnixMs), at(r.GoesByUnixMs), r.OffsetMs, r.Asked, r.Refused, r.Accepted)
		if err := a.PrintOne(t); err != nil || r.Accepted {
			return err
		}
		return cli.CheckFailedf("nothing was changed. If CLOCK is correct, confirm it with --yes: host %d "+
			"then uses that clock, and the delays and TTLs of its partitions end earlier or later by the difference. "+
			"If CLOCK is wrong, correct the system clock: the host then accepts it automatically", id)
	})
}
