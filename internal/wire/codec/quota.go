package codec

// ExtForwardedUser is the ext field of a forwarded send that names the client's user. It counts only if a node has signed
// the request.
const ExtForwardedUser = "forwardedUser"

// QuotaUsage is one entry in the response to GET_QUOTA_USAGE: a quota that requests to this broker have counted towards
// since it started. Apache has no such request.
type QuotaUsage struct {
	Owner  string `json:"owner"` // "topic", "group" or "user"
	Name   string `json:"name"`
	Action string `json:"action"` // "send" or "receive"

	// The quota, a second; 0: no limit.
	Messages int64 `json:"messages"`
	Bytes    int64 `json:"bytes"`

	DelayedMillis int64 `json:"delayedMillis"` // of all requests together
	Rejected      int64 `json:"rejected"`
	Limiting      bool  `json:"limiting"` // it has delayed or rejected a request in the last 10 s
}
