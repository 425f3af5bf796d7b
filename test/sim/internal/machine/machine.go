//go:build sim && linux && amd64

package machine

import (
	"fmt"
	"net/netip"
	"os"
	"runtime/debug"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"github.com/tierq/tierq/test/sim/internal/disk"
)

// Machine has one address, one disk, one wall clock, and at most one process.
type Machine struct {
	Name string
	IP   netip.Addr
	// Hostname, if not empty, is what the kernel reports in place of Name.
	Hostname string
	Disk     *disk.Disk
	// Drive decides how long the disk takes, and when it fails.
	Drive Drive
	// OnSync, if not nil, is called when an fsync has begun. It may end the process that waits for the fsync.
	OnSync func(path string)
	// Packets counts the writes to sockets, Syncs the fsyncs, and DiskErrors the calls that the disk has failed.
	Packets, Syncs, DiskErrors int

	world      *World
	process    *process // nil if none runs
	off        bool
	booted     time.Time
	wallOffset int64
}

// NewMachine returns a machine that has power, and runs no process.
func (w *World) NewMachine(name string, ip netip.Addr, d *disk.Disk) *Machine {
	return &Machine{Name: name, IP: ip, Disk: d, world: w, booted: time.Now()}
}

// Exit says how a process has ended by itself.
type Exit struct {
	// Err is what main has returned, or the panic with its stack.
	Err      error
	Panicked bool
	// DiskFailed says that the text of Err names an error that the disk has given this process.
	DiskFailed bool
}

// process is a goroutine and all that it has started.
type process struct {
	*Machine
	runtime    unsafe.Pointer
	files      map[uintptr]*file
	onExit     func(Exit)
	diskErrors map[syscall.Errno]bool
	offline    bool // its disk takes no time and never fails
}

func self() *process { return simOwner().(*process) }

// Current returns the caller's machine, or nil.
func Current() *Machine {
	if p, ok := simOwner().(*process); ok {
		return p.Machine
	}
	return nil
}

func (m *Machine) newProcess(onExit func(Exit)) *process {
	p := &process{Machine: m, files: map[uintptr]*file{}, onExit: onExit, diskErrors: map[syscall.Errno]bool{}}
	p.runtime = simNewProcess(p, &m.wallOffset)
	return p
}

// Running reports whether the machine has a process, frozen or not.
func (m *Machine) Running() bool { return m.process != nil }

// Start turns the machine on if need be, and runs main in a new process. If main returns or a goroutine of the process
// panics, the process ends and onExit is called outside any process.
func (m *Machine) Start(main func() error, onExit func(Exit)) {
	if m.off {
		m.off, m.booted = false, time.Now()
		m.world.Net.PowerOn(m.IP)
	}
	p := m.newProcess(onExit)
	m.process = p
	defer simEnter(simEnter(p.runtime))
	go func() { p.exit(Exit{Err: main()}) }()
}

// Inspect lets f use the machine's files, at once and without faults.
func (m *Machine) Inspect(f func()) {
	p := m.newProcess(func(e Exit) { panic(e.Err) })
	p.offline = true
	defer simEnter(simEnter(p.runtime))
	f()
}

// crash ends the process by a panic that nobody has recovered, or by os.Exit.
func (p *process) crash(why, crashOutput any) {
	if status, ok := why.(int); ok {
		p.exit(Exit{Err: fmt.Errorf("exit status %d", status)})
	}
	err := fmt.Errorf("panic: %v\n\n%s", why, debug.Stack())
	if f, _ := crashOutput.(*os.File); f != nil {
		p.offline = true
		_, _ = fmt.Fprintf(f, "panic: %v\n", why) // As in the runtime, a failure changes nothing.
	}
	p.exit(Exit{Err: err, Panicked: true})
}

// exit does not return.
func (p *process) exit(e Exit) {
	simEnter(nil)
	if p.process == p {
		p.Kill()
	}
	for errno := range p.diskErrors {
		e.DiskFailed = e.DiskFailed || e.Err != nil && strings.Contains(e.Err.Error(), errno.Error())
	}
	p.onExit(e)
	select {}
}

// Kill is kill -9: no goroutine of the process runs again, its sockets close, and the page cache stays.
func (m *Machine) Kill() {
	m.Freeze()
	m.process = nil
	Outside(func() { m.world.Net.Kill(m.IP) })
}

// PowerOff ends the process without a word to anybody, and loses what the disk's model says.
func (m *Machine) PowerOff() {
	if m.off {
		return
	}
	Outside(func() {
		m.Freeze()
		m.process, m.off = nil, true
		m.world.Net.PowerOff(m.IP)
		m.world.PowerLosses++
		m.world.Unsynced += m.Disk.LosePower(m.world.rand)
	})
}

// Freeze is SIGSTOP.
func (m *Machine) Freeze() {
	if m.process != nil {
		simSetStopped(m.process.runtime, true)
	}
}

// Thaw is SIGCONT.
func (m *Machine) Thaw() {
	if m.process != nil {
		simSetStopped(m.process.runtime, false)
	}
}

// SetClock sets the wall clock ahead of the true time by offset, which may be negative.
func (m *Machine) SetClock(offset time.Duration) { m.wallOffset = int64(offset) }

// Suspend moves the wall clock and the boot clock on by d at once, as if the machine had slept.
func (m *Machine) Suspend(d time.Duration) {
	m.wallOffset += int64(d)
	m.booted = m.booted.Add(-d)
}
