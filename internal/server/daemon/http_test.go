package daemon

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/server/reach"
)

func TestAdmitting(t *testing.T) {
	h := Admitting(new(reach.Policy).Check, http.NotFoundHandler())
	for from, want := range map[string]int{"203.0.113.7:5000": http.StatusForbidden, "[fe80::1%eth0]:5000": http.StatusNotFound} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/metrics", nil)
		r.RemoteAddr = from
		h.ServeHTTP(w, r)
		require.Equal(t, want, w.Code, from)
	}
}
