// Package systemd speaks the two protocols between a service and systemd: the notifications of sd_notify(3), and the
// priorities of the journal's lines. Both do nothing in a process that systemd has not started.
package systemd

import (
	"fmt"
	"os"
	"strings"
	"time"
	"unicode"

	"github.com/tierq/tierq/internal/network"
)

const (
	// sendPatience bounds a notification, because a manager that does not read must not hold up a stop.
	sendPatience = time.Second
	// maxStatusRunes keeps a message below 4 KiB. systemd ignores a longer one.
	maxStatusRunes = 500
)

// Manager is the address of the socket on which the service manager hears of this process. The empty Manager takes
// every notification, and sends none.
type Manager string

// FromEnv returns the manager that has started this process, if it wants notifications.
func FromEnv() Manager { return Manager(os.Getenv("NOTIFY_SOCKET")) }

// Status sets the line that `systemctl status` shows.
func (m Manager) Status(status string) error { return m.send("", status) }

// Ready ends the start, so `systemctl start` returns.
func (m Manager) Ready(status string) error { return m.send("READY=1\n", status) }

// Stopping says that the stop has begun, and raises the manager's timeout if the stop may take longer.
func (m Manager) Stopping(status string, within time.Duration) error {
	return m.send(fmt.Sprintf("STOPPING=1\nEXTEND_TIMEOUT_USEC=%d\n", within.Microseconds()), status)
}

// send writes one datagram. The status becomes one printable line, so that no text can pose as another field.
func (m Manager) send(fields, status string) error {
	if m == "" {
		return nil
	}
	conn, err := network.DialLocal(string(m))
	if err != nil {
		return fmt.Errorf("notify the service manager: %w", err)
	}
	defer func() { _ = conn.Close() }()
	status = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, status)
	_ = conn.SetWriteDeadline(time.Now().Add(sendPatience)) // Only a closed socket refuses a deadline.
	if _, err := fmt.Fprintf(conn, "%sSTATUS=%.*s\n", fields, maxStatusRunes, status); err != nil {
		return fmt.Errorf("notify the service manager: %w", err)
	}
	return nil
}
