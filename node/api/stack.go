package api

import "runtime"

// growStack gives a new goroutine the 16 KiB of stack that a settle needs, while there are few frames to copy. Growing
// step by step, deep in the call, costs about 3 % of a busy home's CPU.
//
//go:noinline
func growStack() {
	var frame [12 << 10]byte
	runtime.KeepAlive(&frame)
}
