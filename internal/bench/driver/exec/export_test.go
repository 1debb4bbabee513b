package exec

import "rmq/internal/bench/driver/peer"

// ClientOf returns the program of a producer from Unbatched.
func ClientOf(p peer.Producer) *Client { return p.(*soleProducer).x }
