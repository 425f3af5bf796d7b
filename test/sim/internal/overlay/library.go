package overlay

import (
	_ "embed"
	"fmt"
	"path/filepath"
	"strings"
)

// The edits fit this release of Go, on this platform.
const (
	goRelease = "go1.26"
	platform  = "linux/amd64"
)

var (
	//go:embed runtime/sim.go.txt
	schedulerSource string
	//go:embed runtime/simhash.go.txt
	hashSource string
)

// Library returns the overlay that puts simulated machines under the standard library in goroot. The error is one
// sentence if the edits do not fit that Go.
func Library(goroot, version, target string) (Overlay, error) {
	if !strings.HasPrefix(version+".", goRelease+".") || target != platform {
		return nil, fmt.Errorf("the simulation needs %s on %s, and this is %s on %s",
			goRelease, platform, version, target)
	}
	src := filepath.Join(goroot, "src")
	o := Overlay{
		filepath.Join(src, "runtime/sim.go"):     schedulerSource,
		filepath.Join(src, "runtime/simhash.go"): hashSource,
	}
	if err := o.Apply(src, libraryEdits()); err != nil {
		return nil, fmt.Errorf("the simulation does not fit %s, so adapt test/sim/internal/overlay: %w", version, err)
	}
	return o, nil
}

// libraryEdits add no line, so stack traces keep their line numbers.
func libraryEdits() (edits []Edit) {
	edit := func(file, old, with string) { edits = append(edits, Edit{File: file, Old: old, New: with}) }

	// Time is virtual from the program's first instruction. Each machine has its own wall clock.
	edit("runtime/synctest.go", "bubble.now = synctestBaseTime", "bubble.now = simBegins")
	edit("runtime/synctest.go", "bubble.now = next", "@ + simLateness()")
	edit("runtime/synctest.go", `throw("time went backwards")`, "next = bubble.now")
	edit("runtime/time.go", "func time_runtimeNow() (sec int64, nsec int32, mono int64) {",
		"@ if true { return simClocks() }")
	edit("runtime/time.go", "func time_runtimeNano() int64 {", "@ if true { return simNow() }")

	// Goroutines and timers belong to a process, which can be stopped. A panic or an exit ends only that process.
	edit("runtime/runtime2.go", "bubble  *synctestBubble", "@; simProc *simProcess")
	edit("runtime/proc.go", "newg.runningCleanups.Store(false)", "@; newg.simProc = nil")
	edit("runtime/proc.go", "newg.bubble = callergp.bubble", "@; newg.simProc = callergp.simProc")
	edit("runtime/proc.go", "if sched.disable.user && !schedEnabled(gp) {\n\t\t// Scheduling of this goroutine is "+
		"disabled. Put", "if simHold(gp) { goto top }; @")
	edit("runtime/time.go", "isFake bool ", "@; simProc *simProcess")
	edit("runtime/time.go", "t.modify(when, period, f, arg, 0)", "t.simProc = getg().simProc; @")
	edit("runtime/time.go", "delay := now - t.when", "@; proc := t.simProc")
	edit("runtime/time.go", "gp.bubble = bubble", "@; gp.simProc = proc")
	edit("runtime/time.go", "gp.bubble = nil", "@; gp.simProc = nil")
	edit("runtime/panic.go", "preprintpanics(&p)", "SimEnd(p.arg); @")
	edit("os/proc.go", "func Exit(code int) {", "@ runtime.SimEnd(code)")
	edit("runtime/debug/stack.go", "func SetCrashOutput(f *os.File, opts CrashOptions) error {",
		"@ if runtime.SimCrashOutput(f) { return nil }")

	// The seed decides who runs next, and every random number.
	edit("runtime/proc.go", "func runqput(pp *p, gp *g, next bool) {", "@ if simPut(gp) { return }")
	edit("runtime/proc.go", "func runqget(pp *p) (gp *g, inheritTime bool) {",
		"@ if gp := simGet(pp); gp != nil { return gp, false }")
	edit("runtime/proc.go", "func runqempty(pp *p) bool {", "@ if sim.runnable > 0 { return false }")
	edit("runtime/proc.go", "if preempted && sched.gcwaiting.Load() {", "if simPut(gp) {} else @")
	edit("runtime/proc.go", "func retake(now int64) uint32 {", "@ if sim.running { return 0 }")
	edit("runtime/rand.go", "globalRand.state.Init(*seed)", "clear(seed[:]); @")
	edit("runtime/rand.go", "func rand() uint64 {", "@ if r, ok := simRand(); ok { return r }")
	edit("runtime/select.go", "cheaprandn(uint32(norder + 1))", "uint32(uint64(simOrder()) * uint64(norder+1) >> 32)")
	edit("runtime/time.go", "t.rand = cheaprand()", "t.rand = simOrder()")
	edit("runtime/sema.go", "func internal_sync_nanotime() int64 {", "@ if true { return simNow() }")
	edit("internal/syscall/unix/getrandom.go", "ret, supported := vgetrandom(p, uint32(flags))",
		"ret, supported := 0, false")
	edit("syscall/zsyscall_linux_amd64.go", "rawSyscallNoError(SYS_GETPID, 0, 0, 0)", "1, 0")

	// A loop around a select that never waits is a spin too.
	edit("runtime/select.go", "scases := cas1[:ncases:ncases]", "simStep(getg()); @")

	// The order of a map does not depend on the addresses in its keys.
	edit("internal/runtime/maps/runtime.go", "func fatal(s string)",
		"@; var Hash func(*abi.MapType, unsafe.Pointer, uintptr) uintptr; "+
			"func hashKey(t *abi.MapType, p unsafe.Pointer, h uintptr) uintptr { "+
			"if Hash == nil || t.Key.PtrBytes == 0 { return t.Hasher(p, h) }; return Hash(t, p, h) }")
	edit("runtime/alg.go", "func alginit() {", "@ simInitHash()")
	for _, file := range []string{"map.go", "runtime.go", "runtime_fast64.go", "table.go"} {
		edits = append(edits,
			Edit{File: "internal/runtime/maps/" + file, Old: "typ.Hasher(", New: "hashKey(typ, ", All: true})
	}

	// Huge pages save the page faults of a heap that grows quickly.
	edit("runtime/mem_linux.go", "if debug.disablethp != 0 {", "sysHugePageOS(v, n); @")

	// The system calls of a process go to its machine.
	const (
		results = " uintptr) (r1, r2 uintptr, err Errno) {"
		trap    = "@ if r, e, ok := runtime.SimTrap(trap, a1, a2, a3, %s); ok { return r, 0, Errno(e) }"
	)
	edit("syscall/syscall_linux.go", "func RawSyscall6(trap, a1, a2, a3, a4, a5, a6"+results,
		fmt.Sprintf(trap, "a4, a5"))
	edit("syscall/syscall_linux.go", "func Syscall(trap, a1, a2, a3"+results, fmt.Sprintf(trap, "0, 0"))
	edit("syscall/syscall_linux.go", "func Syscall6(trap, a1, a2, a3, a4, a5, a6"+results, fmt.Sprintf(trap, "a4, a5"))
	return edits
}
