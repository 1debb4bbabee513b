package acl

import (
	"bytes"
	"log/slog"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
)

// Proves that a change is still audited when its needs were found before, as Check finds them for a normal user.
func TestAuditUsesCachedNeeds(t *testing.T) {
	right := From(func(needs []Need, _ *codec.Command) ([]Need, error) {
		return append(needs, topic([]byte("orders"), Delete)), nil
	})
	req := &codec.Command{Body: []byte("{}")}
	var s Session
	_, err := s.find(&right, req)
	require.NoError(t, err)

	var out bytes.Buffer
	log := slog.New(slog.NewTextHandler(&out, nil))
	record := s.Audit(log, &right, netip.AddrPort{}, req)
	require.NotNil(t, record, "the deletion is not audited")
	record(nil)
	require.Contains(t, out.String(), "about=Topic:orders")
}
