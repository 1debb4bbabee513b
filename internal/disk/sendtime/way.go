package sendtime

// maxDrift is the inverse of the largest drift between two clocks that a [Way] follows: 100 ppm.
const maxDrift = 10_000

// Way measures the waits on the way from one process to another, whose clocks need not agree. It compares each trip
// with the fastest one, which cancels both the offset of the clocks and the latency of the network. The zero value is
// ready for use, by one goroutine at a time.
type Way struct {
	known   bool
	fastest int64 // arrived - left
	at      int64 // when that trip arrived
}

// Waited returns how much longer a trip took than the fastest so far. Each time is on the clock of its own side.
func (w *Way) Waited(left, arrived int64) int64 {
	took := arrived - left
	waited := took - w.fastest - max(0, arrived-w.at)/maxDrift
	if w.known && waited > 0 {
		return waited
	}
	*w = Way{known: true, fastest: took, at: arrived}
	return 0
}
