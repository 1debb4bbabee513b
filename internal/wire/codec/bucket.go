package codec

// BucketLossHeader is the header of GIVE_UP_OBJECT and RENEW_BUCKET, whose response is a [BucketLoss]. Ours.
type BucketLossHeader struct {
	Key        string `ext:"key"`        // of the object; it may be a path or URL
	AcceptLoss bool   `ext:"acceptLoss"` // without it nothing changes
}

// BucketLoss describes the messages that are lost with an object or a bucket.
type BucketLoss struct {
	Object string `json:"object"`
	Cause  string `json:"cause"` // why it cannot be read

	// Bounds of the store times, in Unix milliseconds; 0: no message is lost.
	Oldest int64 `json:"oldest"`
	Newest int64 `json:"newest"`

	// These are empty if the index is lost too. Ranges has at most 10,000 entries.
	Messages int64       `json:"messages"`
	Ranges   []LostRange `json:"ranges"`
}

// LostRange is consecutive offsets of a queue.
type LostRange struct {
	Topic   string `json:"topic"`
	QueueID int32  `json:"queueId"`
	First   int64  `json:"first"`
	Last    int64  `json:"last"`
}
