package witness

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTicketIsGrantedOnce(t *testing.T) {
	w := New()
	ticket := Ticket{Number: "t", Run: w.Run()}
	require.False(t, w.Claim(ticket, strings.Repeat("a", maxText+1)))
	require.True(t, w.Claim(ticket, "a"))
	require.False(t, w.Claim(ticket, "b"))
	require.True(t, w.Claim(ticket, "a"), "the response may have been lost")
	require.False(t, New().Claim(ticket, "b"), "after a restart")

	for i := range maxGrants {
		require.True(t, w.Claim(Ticket{Number: strconv.Itoa(i), Run: w.Run()}, "c"))
	}
	require.Empty(t, w.grants)
	require.False(t, w.Claim(ticket, "b"), "after the grant was forgotten")
}
