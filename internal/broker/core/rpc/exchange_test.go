package rpc_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
)

// A table that no frame can hold is refused with the way out.
func TestTableTooLarge(t *testing.T) {
	x := &rpc.Exchange{Resp: &codec.Command{}}
	err := x.Table(make([]byte, rpc.MaxBodyBytes+1), codec.GetAllTopicConfigResponse{})
	require.ErrorContains(t, err, "ask for it in pages")
	require.NoError(t, x.Table(make([]byte, rpc.MaxBodyBytes), codec.GetAllTopicConfigResponse{}))
}
