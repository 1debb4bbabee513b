package rpc

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/remoting/protocol"
)

// A table that no frame can hold is refused with the way out.
func TestTableTooLarge(t *testing.T) {
	x := &Exchange{Resp: &protocol.Command{}}
	err := x.Table(make([]byte, MaxBodyBytes+1), protocol.GetAllTopicConfigResponse{})
	require.ErrorContains(t, err, "ask for it in pages")
	require.NoError(t, x.Table(make([]byte, MaxBodyBytes), protocol.GetAllTopicConfigResponse{}))
}
