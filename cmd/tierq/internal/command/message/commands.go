// Package message implements the commands that publish, consume, search and change messages:
//
//   - `tierq send` and `schedule` publish messages, now or periodically.
//   - `receive`, `work` and `settle` consume messages, and ack or nack them.
//   - `job`, `browse` and `lookup` find messages without consuming them.
//   - `message`, `dead` and `delayed` change stored messages, dead letters and delayed messages.
//
// A dead letter is in one of two places. It first stays in its group. If the group has a dead-letter queue, the fleet
// then moves the message to that queue, and the code calls it a moved dead letter. The API has separate calls for the
// two places.
package message

import (
	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// Commands returns the top-level commands send, receive, work, settle, job, browse, lookup, message, dead, delayed
// and schedule.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		sendCommand(a),
		receiveCommand(a),
		workCommand(a),
		settleCommand(a),
		jobCommand(a),
		browseCommand(a),
		lookupCommand(a),
		messageCommand(a),
		deadCommand(a),
		delayedCommand(a),
		scheduleCommand(a),
	}
}
