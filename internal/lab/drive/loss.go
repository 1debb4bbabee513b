package drive

// Loss describes the effect of a power cut.
type Loss struct {
	Cached int64 // bytes written since the last flush
	Lost   int64 // of them, bytes that have their older contents again
}
