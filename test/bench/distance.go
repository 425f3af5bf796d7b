package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// inNamespace is the variable by which a process knows that it has a network namespace of its own.
const inNamespace = "TIERQ_BENCH_NAMESPACE"

// delayDevice is the tap through which the namespace's loopback packets go. The kernel need not have netem.
const delayDevice = "delay0"

// redirect sends what leaves by lo to the tap, and what is written to the tap back to lo.
const redirect = `
for device in lo ` + delayDevice + `; do
	ip link set $device address 02:00:00:00:00:01 mtu 60000 txqueuelen 20000 up
	tc qdisc add dev $device clsact
done
echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet
echo 1 >/proc/sys/net/ipv4/conf/all/accept_local
echo 0 >/proc/sys/net/ipv4/conf/all/rp_filter
tc filter add dev lo egress protocol ip u32 match u32 0 0 action mirred egress redirect dev ` + delayDevice + `
tc filter add dev ` + delayDevice + ` ingress protocol ip u32 match u32 0 0 action mirred ingress redirect dev lo`

// delayLine is the argument that makes this program delay the packets of its namespace.
const delayLine = "delay-line"

// runInNamespace runs this program again, with args, in a new network namespace.
func runInNamespace(args []string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.Command(self, args...) // It gets the terminal's interrupt too, and then prints its report.
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), inNamespace+"=1"), os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGTERM}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("-rtt needs root, to create a network namespace: %w", err)
	}
	return cmd.Wait()
}

// delayLoopback makes every round trip in this process's namespace take rtt longer, until stop is called. A process of
// its own delays the packets, so that its CPU time counts neither for the servers nor for the load.
func delayLoopback(rtt time.Duration) (stop func(), err error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("-rtt: open /dev/net/tun: %w", err)
	}
	tap := os.NewFile(uintptr(fd), delayDevice)
	defer tap.Close()
	request, _ := unix.NewIfreq(delayDevice) // The name is short enough.
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, fmt.Errorf("-rtt: create a tap: %w", err)
	}
	if out, err := exec.Command("sh", "-ec", redirect).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("-rtt needs ip and tc, of iproute2: %w: %s", err, out)
	}
	cmd := exec.Command("/proc/self/exe", delayLine, (rtt / 2).String())
	cmd.Stdin, cmd.Stderr = tap, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }, nil
}

// runDelayLine writes each packet of the tap on standard input back after a delay, in order.
func runDelayLine(delayText string) error {
	delay, err := time.ParseDuration(delayText)
	if err != nil {
		return err
	}
	type packet struct {
		data []byte
		due  time.Time
	}
	waiting := make(chan packet, 20_000)
	go func() {
		for p := range waiting {
			for left := time.Until(p.due); left > 0; left = time.Until(p.due) { // Go's timers take a millisecond.
				wait := unix.NsecToTimespec(int64(left))
				_ = unix.Nanosleep(&wait, nil)
			}
			_, _ = unix.Write(unix.Stdin, p.data) // TCP repeats a lost packet.
		}
	}()
	for buffer := make([]byte, 1<<16); ; {
		switch n, err := unix.Read(unix.Stdin, buffer); {
		case err == nil:
			waiting <- packet{append([]byte(nil), buffer[:n]...), time.Now().Add(delay)}
		case !errors.Is(err, unix.EINTR):
			return err
		}
	}
}
