//go:build !cgo

package memory

const cgo = false

func limitMalloc() {}
func trimMalloc()  {}
