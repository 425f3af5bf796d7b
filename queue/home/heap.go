package home

import "container/heap"

// slotted is an item that knows its index in the one indexHeap that holds it.
type slotted interface{ index() *int }

// indexHeap is a heap whose items can be moved and removed. It implements heap.Interface.
type indexHeap[T slotted] struct {
	items []T
	less  func(a, b T) bool
}

func (h *indexHeap[T]) add(x T)    { heap.Push(h, x) }
func (h *indexHeap[T]) remove(x T) { heap.Remove(h, *x.index()) }
func (h *indexHeap[T]) fix(x T)    { heap.Fix(h, *x.index()) }

// peek returns the least item, or the zero value.
func (h *indexHeap[T]) peek() (least T) {
	if len(h.items) > 0 {
		return h.items[0]
	}
	return least
}

func (h *indexHeap[T]) Len() int           { return len(h.items) }
func (h *indexHeap[T]) Less(i, j int) bool { return h.less(h.items[i], h.items[j]) }

func (h *indexHeap[T]) Swap(i, j int) {
	h.items[i], h.items[j] = h.items[j], h.items[i]
	*h.items[i].index(), *h.items[j].index() = i, j
}

func (h *indexHeap[T]) Push(x any) {
	item := x.(T)
	*item.index(), h.items = len(h.items), append(h.items, item)
}

func (h *indexHeap[T]) Pop() any {
	var none T
	last := len(h.items) - 1
	item := h.items[last]
	h.items[last], h.items = none, h.items[:last]
	return item
}
