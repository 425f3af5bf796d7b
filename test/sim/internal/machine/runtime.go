//go:build sim && linux && amd64

package machine

import "unsafe"

// These functions are in the runtime of the overlay, which documents them. Without the overlay the link fails.

//go:linkname simRun runtime.simRun
func simRun(seed uint64, kernel func(uintptr, [5]uintptr, [5]unsafe.Pointer) (uintptr, uintptr),
	end func(why, crashOutput any), main func())

//go:linkname simSteps runtime.simSteps
func simSteps() uint64

//go:linkname simLimitSteps runtime.simLimitSteps
func simLimitSteps(most uint64, text string)

//go:linkname simBusiest runtime.simBusiest
func simBusiest() uint64

//go:linkname simNewProcess runtime.simNewProcess
func simNewProcess(owner any, wallOffset *int64) unsafe.Pointer

//go:linkname simOwner runtime.simOwner
func simOwner() any

//go:linkname simEnter runtime.simEnter
func simEnter(process unsafe.Pointer) unsafe.Pointer

//go:linkname simSetStopped runtime.simSetStopped
func simSetStopped(process unsafe.Pointer, stopped bool)
