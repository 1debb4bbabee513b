package codec

// ScrubHeader is the header of SCRUB, which starts a cycle of a broker's scrubber. Ours.
type ScrubHeader struct {
	// AcceptLoss gives up corrupt records that wait for an unreachable replica, or that the disk cannot read.
	AcceptLoss bool `ext:"acceptLoss"`
}

// ScrubKey is the key of the runtime information of a broker whose value is a [ScrubStatus] in JSON. Ours.
const ScrubKey = "rmqScrub"

// ScrubStatus describes the scrubber of a broker, and the corruption that the broker has met. Times are Unix
// milliseconds.
type ScrubStatus struct {
	Cycles         int64      `json:"cycles"` // complete ones
	Current        ScrubCycle `json:"current,omitzero"`
	Last           ScrubCycle `json:"last,omitzero"`
	BytesPerSecond int64      `json:"bytesPerSecond"`

	// Since the start of the broker, whoever has found it:
	Repaired int64  `json:"repaired"`          // ranges of the log, and other files
	Lost     int64  `json:"lost"`              // ranges of the log of which no replica had a sound copy
	Waiting  string `json:"waiting,omitempty"` // the corruption at which readers wait now
}

// ScrubCycle is one pass of the scrubber over all stored data.
type ScrubCycle struct {
	Began      int64  `json:"began"`
	Ended      int64  `json:"ended,omitempty"`
	Percent    int    `json:"percent"` // of the log
	Bytes      int64  `json:"bytes"`
	Repaired   int64  `json:"repaired"`
	Lost       int64  `json:"lost"`
	Unrepaired int64  `json:"unrepaired"`
	Error      string `json:"error,omitempty"` // why the first of the unrepaired remains
}
