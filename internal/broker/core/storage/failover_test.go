package storage

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/engine"
	"rmq/internal/broker/core/conf"
	"rmq/replication"
)

// Proves that the keys of automatic failover reach the log, and that those which ask for more than two copies are rejected.
func TestFailoverOptions(t *testing.T) {
	load := func(text string) (*conf.Settings, error) {
		text = "enableControllerMode=true\nbrokerName=a\nbrokerIP1=127.0.0.1\nstorePathRootDir=/s\n" + text
		s, _, err := conf.LoadConfig(conf.LoadOptions{Text: []byte(text), Strict: true})
		return s, err
	}
	s, err := load("controllerHeartBeatTimeoutMills=5000\nasyncLearner=true\nminInSyncReplicas=2\nbrokerRole=SLAVE")
	require.NoError(t, err)
	o := pairOptions(s.Get(), engine.Options{})
	require.True(t, o.Failover)
	require.True(t, o.Learner)
	require.Equal(t, 5*time.Second, o.FailoverTimeout)
	require.Equal(t, replication.Sync, o.Mode)
	require.Equal(t, "a@127.0.0.1:10911", o.ID)

	for text, want := range map[string]string{
		"inSyncReplicas=3":           "keeps two copies",
		"minInSyncReplicas=3":        "keeps two copies",
		"enableDLegerCommitLog=true": "it is for a master and its slave",
		"brokerId=-2":                "from -1 on",
	} {
		_, err := load(text)
		require.ErrorContains(t, err, want)
	}
}
