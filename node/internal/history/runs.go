package history

import "math"

// runs is a series in run-length encoding, oldest first. A word of -1 or more is a value. A word of -n, for n of 2 or
// more, says that the value before it lasts n steps. So a series never has more words than steps, and an idle one stays
// small even if it has gaps.
type runs []float32

// at returns the steps and the words of the run that begins at word i.
func (r runs) at(i int) (steps, words int) {
	if i+1 < len(r) && r[i+1] < Unknown {
		return int(-r[i+1]), 2
	}
	return 1, 1
}

// push appends n steps of v.
func (r runs) push(v float32, n int) runs {
	if !(v >= 0 && v <= math.MaxFloat32) {
		v = Unknown
	}
	last := len(r) - 1
	if last > 0 && r[last] < Unknown {
		last--
	}
	if last >= 0 && r[last] == v {
		steps, _ := r.at(last)
		r, n = r[:last], n+steps
	}
	if n == 1 {
		return append(r, v)
	}
	return append(r, v, float32(-n))
}

// drop removes the oldest n steps, which must exist.
func (r runs) drop(n int) runs {
	i := 0
	for n > 0 {
		steps, words := r.at(i)
		switch left := steps - n; {
		case left <= 0:
			i += words
		case left == 1:
			r[i+1] = r[i]
			i++
		default:
			r[i+1] = float32(-left)
		}
		n -= steps
	}
	return r[:copy(r, r[i:])]
}

// capacities are the sizes of a series in words. Each is a size class of Go's allocator, so that bytes is exact.
var capacities = [...]int{4, 8, 16, 32, 64, 128, 256, 384}

// fit returns r in the least of the capacities that holds it.
func (r runs) fit() runs {
	i := 0
	for capacities[i] < len(r) {
		i++
	}
	if cap(r) == capacities[i] {
		return r
	}
	return append(make(runs, 0, capacities[i]), r...)
}

func (r runs) bytes() int { return 4 * cap(r) }

// values returns the decoded series, whose length the caller knows.
func (r runs) values(length int) []float32 {
	out := make([]float32, 0, length)
	for i := 0; i < len(r); {
		steps, words := r.at(i)
		for range steps {
			out = append(out, r[i])
		}
		i += words
	}
	return out
}
