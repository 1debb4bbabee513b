package revive

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/names"
	"rmq/message"
)

// Proves that acknowledgements of both forms end a delivery in any order, and only the delivery that they name.
func TestReviveLog(t *testing.T) {
	log := Log{}
	for _, r := range [][2]string{
		{"ack", `{"ao":10,"c":"g","pt":1,"q":2,"so":10,"t":"T"}`},
		{"ck", `{"bm":2,"c":"g","d":[0,1,4,5,7,9],"n":6,"pt":1,"q":2,"so":10,"t":"T"}`},
		{"bAck", `{"aol":[14,15],"c":"g","pt":1,"q":2,"so":10,"t":"T"}`},
		{"ack", `{"ao":17,"c":"g","pt":2,"q":2,"so":10,"t":"T"}`},
		{"ck", `{"bm":0,"c":"old","n":2,"pt":1,"q":0,"so":3,"t":"T"}`},
		{"ck", `not JSON`},
	} {
		tag := message.AppendProperty(message.Properties(nil), message.PropTags, r[0])
		log.Add(&message.Record{Topic: []byte(names.ReviveTopicPrefix + "c"), Properties: tag, Body: []byte(r[1])})
	}
	require.Equal(t, map[Queue][]int64{{"g", "T", 2}: {17, 19}, {"old", "T", 0}: {3, 4}}, log.Open())
}
