package console

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Proves that sessions are bounded for each name, and expire.
func TestSessionsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sessions{byID: map[string]session{}}
		ann := s.begin(login{Name: "ann"})
		for range 3 * sessionsPerName {
			s.begin(login{Name: "bob"})
		}
		require.Len(t, s.byID, sessionsPerName+1)
		_, ok := s.find(ann)
		require.True(t, ok)

		time.Sleep(sessionTime + time.Second)
		_, ok = s.find(ann)
		require.False(t, ok)
	})
}

// Proves that a login leads to no other site.
func TestLoginStaysHere(t *testing.T) {
	for next, want := range map[string]string{
		"/topic?name=a":                "/topic?name=a",
		"https://other.example/topics": "/topics",
		"//other.example":              "/",
		`/\other.example`:              "/",
	} {
		require.Equal(t, want, ownPage(next))
	}
}
