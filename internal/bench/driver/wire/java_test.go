package wire

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
)

// Proves that a client in a process of its own answers every message once: as its process says, and with an error what
// that leaves open when it ends.
func TestExternal(t *testing.T) {
	labtest.Long(t)
	dir := t.TempDir()
	script := filepath.Join(dir, "client.sh")
	require.NoError(t, os.WriteFile(script, []byte(`echo READY
echo "for $1"
while read -r id topic body; do
	case $topic in
	good) echo "$id OK" ;;
	bad) echo "$id ERR no such topic" ;;
	end) exit 0 ;;
	esac
done
`), 0o644))
	x, err := startExternal(t.Context(), "sh "+script, "127.0.0.1:9876", dir)
	require.NoError(t, err)
	answers := make(chan error, 8)
	done := func(err error) { answers <- err }
	x.send("good", []byte("a"), done)
	require.NoError(t, <-answers)
	x.send("bad", []byte("b"), done)
	require.EqualError(t, <-answers, "no such topic")
	x.send("silent", []byte("c"), done)
	x.send("end", []byte("d"), done)
	<-x.p.Done()
	x.send("good", []byte("e"), done)
	for range 3 {
		require.ErrorContains(t, <-answers, "has ended; see")
	}
	x.close()
	text, err := os.ReadFile(filepath.Join(dir, "java.log"))
	require.NoError(t, err)
	require.Equal(t, "for 127.0.0.1:9876\n", string(text))
	_, err = startExternal(t.Context(), "sh "+filepath.Join(dir, "none"), "127.0.0.1:9876", dir)
	require.ErrorContains(t, err, "ended before it was ready")
	_, err = startExternal(t.Context(), filepath.Join(dir, "none"), "127.0.0.1:9876", dir)
	require.ErrorIs(t, err, os.ErrNotExist)
}
