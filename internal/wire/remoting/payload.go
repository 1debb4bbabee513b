package remoting

// Payload is the end of a frame that stays where it is in memory until it has been written.
//
// Ranges are in order and do not change until Release. Release comes exactly once, from any goroutine: when the last
// byte is with the kernel, when the bytes were copied, or when the connection is lost. It must not block.
type Payload interface {
	Ranges() [][]byte
	Release()
}

// Thresholds of how a payload leaves.
const (
	copyBytes      = 16 << 10  // payloads up to here are copied after their head: one write beats two
	smallRange     = 4 << 10   // so are payloads whose ranges are smaller than this on average …
	copyManyBytes  = 256 << 10 // … up to here
	maxGather      = 64        // ranges given to one writev
	maxGatherBytes = 1 << 20
)

// copied reports whether a payload is cheaper to copy than to gather, and how long it is.
func copied(ranges [][]byte) (yes bool, size int) {
	for _, r := range ranges {
		size += len(r)
	}
	scattered := size < smallRange*len(ranges)
	return size <= copyBytes || size <= copyManyBytes && scattered, size
}

func appendRanges(dst []byte, ranges [][]byte) []byte {
	for _, r := range ranges {
		dst = append(dst, r...)
	}
	return dst
}

// span is a run of bytes to write, or the end of a payload.
type span struct {
	b    []byte
	ends int // index + 1 of the payload that ends here
}

// spread lays the bytes and payloads of o out in the order in which they are written, unless it has already.
func (o *outbox) spread() {
	if o.started {
		return
	}
	o.started = true
	if len(o.payloads) == 0 {
		return
	}
	at := 0
	for i, p := range o.payloads {
		if p.at > at {
			o.spans = append(o.spans, span{b: o.buf[at:p.at]})
			at = p.at
		}
		for _, r := range p.payload.Ranges() {
			o.spans = append(o.spans, span{b: r})
		}
		// An empty span marks the end of the payload: settle releases it there.
		o.spans = append(o.spans, span{ends: i + 1})
	}
	if at < len(o.buf) {
		o.spans = append(o.spans, span{b: o.buf[at:]})
	}
	o.settle()
}

// settle steps over the spans that are written and releases the payloads that ended.
func (o *outbox) settle() {
	for ; o.done < len(o.spans); o.done++ {
		s := &o.spans[o.done]
		if len(s.b) > 0 {
			return
		}
		if s.ends > 0 {
			p := &o.payloads[s.ends-1]
			p.payload.Release()
			p.payload = nil
		}
	}
}

// wrote takes n bytes off the front.
func (o *outbox) wrote(n int) {
	if len(o.payloads) == 0 {
		o.sent += n
		return
	}
	for n > 0 {
		s := &o.spans[o.done]
		k := min(n, len(s.b))
		s.b = s.b[k:]
		n -= k
		if len(s.b) == 0 {
			o.done++
		}
	}
	o.settle()
}

// next returns the next runs of bytes to write in the caller's memory iov, and none if everything is written. more is set if
// further bytes follow.
func (o *outbox) next(iov [][]byte) (out [][]byte, more bool) {
	iov = iov[:0]
	if len(o.payloads) == 0 {
		if o.sent < len(o.buf) {
			iov = append(iov, o.buf[o.sent:])
		}
		return iov, false
	}
	bytes := 0
	for _, s := range o.spans[o.done:] {
		if len(s.b) == 0 {
			continue
		}
		if len(iov) == cap(iov) || bytes > maxGatherBytes {
			return iov, true
		}
		iov = append(iov, s.b)
		bytes += len(s.b)
	}
	return iov, false
}
