package format

// The system topics of transactions that tools read too.
const (
	HalfTopic    = "RMQ_SYS_TRANS_HALF_TOPIC"   // messages whose transaction is open
	GivenUpTopic = "TRANS_CHECK_MAX_TIME_TOPIC" // those that no check has decided
)

// ExpiryQueue has the records that delete lite topics. No topic has so many queues, so no client can reach it.
const ExpiryQueue = 1 << 16
