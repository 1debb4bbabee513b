package pop

// heapItem is a message in a heap, by a time or by its offset.
type heapItem struct {
	by     int64 // the sort key
	offset int64
}

// heap has its smallest item first.
type heap []heapItem

func (h heap) less(i, j int) bool {
	if h[i].by != h[j].by {
		return h[i].by < h[j].by
	}
	return h[i].offset < h[j].offset
}

func (h *heap) push(item heapItem) {
	*h = append(*h, item)
	s := *h
	for i := len(s) - 1; i > 0; {
		up := (i - 1) / 2
		if !s.less(i, up) {
			return
		}
		s[i], s[up] = s[up], s[i]
		i = up
	}
}

// pop removes and returns the smallest item. The heap must not be empty.
func (h *heap) pop() heapItem {
	s := *h
	top := s[0]
	last := len(s) - 1
	s[0] = s[last]
	s = s[:last]
	*h = s

	for i := 0; ; {
		down := 2*i + 1
		if down >= last {
			return top
		}
		if down+1 < last && s.less(down+1, down) {
			down++
		}
		if !s.less(down, i) {
			return top
		}
		s[i], s[down] = s[down], s[i]
		i = down
	}
}
