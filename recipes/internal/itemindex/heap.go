package itemindex

// An itemHeap implements heap.Interface, and keeps the position of each item up to date.
type itemHeap struct {
	items []*indexedItem
	less  func(a, b *indexedItem) bool
}

func (h *itemHeap) Len() int           { return len(h.items) }
func (h *itemHeap) Less(i, j int) bool { return h.less(h.items[i], h.items[j]) }

func (h *itemHeap) Swap(i, j int) {
	h.items[i], h.items[j] = h.items[j], h.items[i]
	h.items[i].position, h.items[j].position = i, j
}

func (h *itemHeap) Push(v any) {
	item := v.(*indexedItem)
	item.heap, item.position = h, len(h.items)
	h.items = append(h.items, item)
}

func (h *itemHeap) Pop() any {
	last := len(h.items) - 1
	item := h.items[last]
	item.heap, h.items[last], h.items = nil, nil, h.items[:last]
	return item
}
