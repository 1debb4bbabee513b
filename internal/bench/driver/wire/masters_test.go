package wire_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/bench/driver/grpc"
	"rmq/internal/bench/driver/wire"
	"rmq/internal/lab/labtest"
	"rmq/internal/measure/results"
)

// Proves that one producer and one consumer use both masters with every driver.
func TestOneClientUsesAllMasters(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	for _, d := range []wire.Driver{{}, {Clients: true}, {GRPC: grpc.Dial}} {
		t.Run(d.Name(), func(t *testing.T) {
			t.Parallel()
			d.BinDir = programs
			p := plan(t, d, results.Cell{
				Flush: "sync", Topics: 1, Producers: 1, Window: 1, Consumers: 1, Rate: "500", Extra: map[string]string{"masters": "2"},
			})
			p.Base.Duration = 200 * time.Millisecond
			p.Keep = true
			r := measured(t, p)[0]
			require.True(t, r.Verify.OK(), "%+v", r.Verify)
			require.Equal(t, []results.GroupRead{{Read: r.Verify.Acked}}, r.Groups)

			logs, err := filepath.Glob(filepath.Join(p.OutDir, "data/*/broker-b/*/commitlog/00000000000000000000"))
			require.NoError(t, err)
			require.Len(t, logs, 1)
			second, err := os.ReadFile(logs[0])
			require.NoError(t, err)
			require.InEpsilon(t, r.Verify.Acked/2, bytes.Count(second, []byte("UNIQ_KEY")), 0.3)
		})
	}
}
