package codec

// HistoryHeader is the header of GET_HISTORY, which returns a broker's figures of the last hours. Ours.
type HistoryHeader struct {
	Topic string `ext:"topic"`
	Group string `ext:"group"` // with neither it is about the broker as a whole
}

// History is the body of GET_HISTORY: a value for each step, the oldest first. All lines have the same length.
type History struct {
	At         int64     `json:"at"` // of the last values, in ms
	StepMillis int64     `json:"stepMillis"`
	In         []float64 `json:"in,omitempty"`  // messages a second that came in, of a topic or the broker
	Out        []float64 `json:"out,omitempty"` // messages a second that went out, to a group or to all
	Lag        []float64 `json:"lag,omitempty"` // messages that the group has not consumed
}
