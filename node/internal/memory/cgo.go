//go:build cgo

package memory

/*
#include <stdlib.h>
#ifdef __GLIBC__
#include <malloc.h>
static void limit_malloc(int large) {
	mallopt(M_ARENA_MAX, 1);
	mallopt(M_MMAP_THRESHOLD, large);
}
static void trim_malloc(void) { malloc_trim(0); }
#else
static void trim_malloc(void) {}
static void limit_malloc(int large) {}
#endif
*/
import "C"

const cgo = true

// limitMalloc keeps glibc from holding on to what the store has freed. By default each thread gets an arena that keeps
// its own peak, and large blocks come from those arenas too. That can take five times the store's real use.
func limitMalloc() { C.limit_malloc(512 << 10) }

// trimMalloc returns the free pages between blocks in use to the kernel.
func trimMalloc() { C.trim_malloc() }
