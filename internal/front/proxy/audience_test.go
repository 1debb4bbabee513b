package proxy

import (
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	v2 "rmq/internal/wire/v2"
)

// Proves that no call of a public address is served without users, and that those of private ones are.
func TestPublicAddressIsRejected(t *testing.T) {
	t.Parallel()
	r := newPlace(t, "anonymousClientsFrom", "private").start(t)
	for host, rejected := range map[string]bool{"203.0.113.7": true, "172.17.0.1": false} {
		ctx := peer.NewContext(t.Context(), &peer.Peer{Addr: &net.TCPAddr{IP: net.ParseIP(host), Port: 5000}})
		ctx = metadata.NewIncomingContext(ctx, metadata.Pairs(headerClientID, "c1"))
		for _, m := range v2.MessagingService_ServiceDesc.Methods {
			resp, err := m.Handler(r.s, ctx, func(any) error { return nil }, nil)
			if status.Code(err) == codes.Unimplemented {
				continue
			}
			require.NoError(t, err, m.MethodName)
			st := resp.(interface{ GetStatus() *v2.Status }).GetStatus()
			require.Equal(t, rejected, strings.Contains(st.GetMessage(), "anonymousClientsFrom="+host), "%s of %s: %v", m.MethodName, host, st)
		}
	}
}
