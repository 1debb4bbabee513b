package broker

import (
	"encoding/json"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/broker/ops/restore"
	"rmq/internal/disk/objectstore/s3test"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/fingerprint"
	"rmq/remoting/protocol"
)

const (
	switchOn  = "authenticationEnabled=true\nauthorizationEnabled=true\n"
	switchOff = "authenticationEnabled=false\nauthorizationEnabled=false\n"
)

// addReader creates the user eve, who may read the one message of T.
func (s *replicaSet) addReader() {
	root := s.root()
	root.ask(withBody(request(codec.RequestAuthCreateUser, "username", "eve"), `{"password":"e"}`), nil)
	root.ask(withBody(request(codec.RequestAuthCreateACL, "subject", "User:eve"),
		`{"policies":[{"entries":[{"resource":"*","actions":["Sub"],"decision":"Allow"}]}]}`), nil)
	root.send("T", 0, "secret")
	root.pull("G", "T", 0, 0, "*", 0)
	s.settle()
}

func (p *peer) readsT() bool {
	return len(p.call(pullRequest("G", "T", 0, 0, "*", 0)).Body) > 0
}

func awaitUnready(t *testing.T, b *Broker, why string) {
	t.Helper()
	until(t, why, func() bool { return strings.Contains(strings.Join(b.Ready(), "\n"), why) })
}

// Proves that after a rotation nothing needs the old secret: a replica that starts empty has the users, and keeps them as leader.
func TestAdmissionAfterRotation(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	eachReplicaSet(t, func(t *testing.T, s *replicaSet) {
		s.addReader()
		s.rotate("s0", "s1")
		i := s.follower()
		s.replaceDisk(i)
		s.settle()
		s.changeLeader(i)
		for _, b := range s.nodes {
			require.True(t, connectAs(t, b, "eve", "e").readsT())
		}
	}, protected...)
}

// Proves the same for a restore, without a wait for the next periodic head.
func TestRestoreAfterRotation(t *testing.T) {
	t.Parallel()
	s3 := s3test.Start(t)
	s := startReplicaSet(t, "single", append(s3.Keys(), append(protected, "tieredStoreGroupCommitTimeout=50")...)...)
	s.addReader()
	awaitHead(t, s.nodes[0])
	s3.Set(s3test.Unavailable)
	require.Contains(t, strings.Join(s.restart(0, secrets("s1", "s0")...).Notes(), " "), "keep formerNodeCredentials")
	s3.Set(s3test.None)
	s.settle()
	s3.Set(s3test.Unavailable)
	s.stop(0)
	s3.Set(s3test.None)

	s.dirs[0] = t.TempDir()
	s.keys[0] = append(s.keys[0], secrets("s1", "")...)
	_, err := restore.Run(t.Context(), restore.Options{Config: settings(t, s.dirs[0], s.keys[0]...).Get()})
	require.NoError(t, err)
	require.True(t, connectAs(t, s.start(0), "eve", "e").readsT())
}

// Proves that nodes which cannot unseal the users serve nothing, do not lead, and destroy nothing. One that has them in its
// file then gives them to the others.
func TestAdmissionWithoutSecret(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	eachReplicaSet(t, func(t *testing.T, s *replicaSet) {
		s.addReader()
		var files []string
		for _, b := range s.nodes {
			files = append(files, path.Join(b.env.Conf().MetaDir(), "users.json"))
		}
		s.stopAll()
		for i := 1; i < len(s.nodes); i++ {
			require.NoError(t, os.Remove(files[i]))
			require.NoError(t, os.RemoveAll(files[i]+".bak"))
			s.start(i, secrets("s1", "")...)
		}
		awaitUnready(t, s.nodes[1], "cannot read the users")
		require.False(t, connectAs(t, s.nodes[1], "root", "r").readsT())
		if s.raft {
			require.NoError(t, s.nodes[s.leader()].saveTables())
		} else {
			promote := request(codec.RequestPromoteReplica, "acceptLoss", "true")
			require.Contains(t, connectAs(t, s.nodes[1], "node", "s1").refused(promote, protocol.ResponseSystemError), "cannot read the users")
			awaitUnready(t, s.restart(1), "cannot read the users")
		}

		s.start(0, secrets("s1", "")...)
		s.settle()
		for _, b := range s.nodes {
			require.True(t, connectAs(t, b, "eve", "e").readsT())
		}
	}, protected...)
}

// Proves that the switch reaches a running replica before the response, and one that was down before its first client.
func TestAdmissionFollowsSwitch(t *testing.T) {
	t.Parallel()
	eachReplicaSet(t, func(t *testing.T, s *replicaSet) {
		s.addReader()
		i := s.follower()
		s.root().change(switchOn)
		require.False(t, connect(t, s.nodes[i]).readsT())
		s.root().change(switchOff)
		until(t, "the replica opens", connect(t, s.nodes[i]).readsT)
		s.settle()

		s.stop(i)
		s.root().change(switchOn)
		require.False(t, connect(t, s.start(i)).readsT())
		s.settle()
		require.True(t, connectAs(t, s.nodes[i], "eve", "e").readsT())

		s.stop(i)
		s.root().ask(request(codec.RequestAuthDeleteUser, "username", "eve"), nil)
		require.False(t, connectAs(t, s.start(i), "eve", "e").readsT())
		s.settle()

		s.stopAll()
		until(t, "it closes without a leader, and with the switch off in its own settings", s.start(i).meta.Users.Required)
	})
}

// Proves that a switch in the leader's file reaches its replicas, and that one in a follower's file opens nothing.
func TestAdmissionByFiles(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	eachReplicaSet(t, func(t *testing.T, s *replicaSet) {
		s.addReader()
		s.restart(0, protected...)
		for _, b := range s.nodes {
			until(t, "the switch arrives", func() bool { return b.env.Conf().Authorization })
		}
		for i := range s.nodes {
			s.restart(i, protected...)
			s.settle()
		}

		off := strings.Fields(switchOff)
		s.changeLeader(0)
		require.False(t, connect(t, s.restart(1, off...)).readsT())
		if s.raft {
			awaitUnready(t, s.nodes[1], "access control is off")
			connect(t, s.nodes[1]).refused(configUpdate(switchOff), protocol.ResponseServiceNotAvailable)
			s.restart(2, off...)
			s.stop(0)
			require.False(t, connect(t, s.nodes[s.leader()]).readsT(), "the absent member may require users")
		}
		s.restart(0, off...)
		for _, b := range s.nodes {
			until(t, "all files agree, and the node opens", connect(t, b).readsT)
		}
	})
}

// Proves that a slave which lacks a revocation stops serving, and one which lacks only messages and copies of the table does not.
func TestAdmissionOfLaggingSlave(t *testing.T) {
	labtest.Long(t)
	t.Parallel()
	s := startReplicaSet(t, "pair", protected...)
	s.addReader()
	master := s.restart(0, "brokerRole=ASYNC_MASTER", "haListenPort="+strconv.Itoa(ports(t))) // the slave gets no more of the log
	eve := connectAs(t, s.nodes[1], "eve", "e")
	s.root().ask(withBody(request(codec.RequestAuthUpdateUser, "username", "eve"), `{"password":"changed"}`), nil)
	awaitUnready(t, s.nodes[1], "lacks a change of users")
	require.False(t, eve.readsT())

	s.root().ask(withBody(request(codec.RequestAuthUpdateUser, "username", "eve"), `{"password":"e"}`), nil)
	until(t, "the slave serves again", eve.readsT)
	require.Less(t, s.nodes[1].store.Max(), master.store.Max())
}

// reload is SIGHUP after more was added to the file of node i.
func (s *replicaSet) reload(i int, more ...string) {
	require.NoError(s.t, s.nodes[i].Reload(settings(s.t, s.dirs[i], slices.Concat(s.keys[i], more)...)))
}

// Proves that a slave which reads its old file again neither opens nor stays suspended.
func TestAdmissionAfterReloadOfSlave(t *testing.T) {
	t.Parallel()
	s := startReplicaSet(t, "pair")
	s.addReader()
	s.root().change(switchOn)
	s.settle()
	s.restart(1, protected...)
	s.settle()
	s.reload(1, strings.Fields(switchOff)...)
	require.False(t, connect(t, s.nodes[1]).readsT())
	until(t, "the slave serves users", connectAs(t, s.nodes[1], "eve", "e").readsT)
}

// Proves that a whitelist which is removed from the leader's file closes at its replicas too.
func TestAdmissionAfterReloadOfWhitelist(t *testing.T) {
	t.Parallel()
	eachReplicaSet(t, func(t *testing.T, s *replicaSet) {
		s.addReader()
		stranger := connect(t, s.nodes[s.follower()])
		require.True(t, stranger.readsT())
		s.reload(s.leader(), "authenticationWhitelist=")
		until(t, "the replica closes", func() bool { return !stranger.readsT() })
	}, append(slices.Clone(protected), "authenticationWhitelist=11")...)
}

// Proves that the log stops requiring users when all files give up the switches and the secret at once.
func TestAdmissionAfterRemovalOfSecret(t *testing.T) {
	t.Parallel()
	s := startReplicaSet(t, "pair")
	s.root().change(switchOn)
	s.addReader()
	s.stopAll()
	for i := range s.nodes {
		s.start(i, secrets("", "")...)
	}
	for _, b := range s.nodes {
		until(t, "the node has noted the change", func() bool {
			text, err := os.ReadFile(path.Join(b.env.Conf().MetaDir(), "sharedConfig.json"))
			return err == nil && !strings.Contains(string(text), `"true"`)
		})
		until(t, "the node opens", connect(t, b).readsT)
	}
}

// Proves that the signature of a replica does not vouch for a change whose sender it has not authenticated.
func TestRelayOfAnonymousChange(t *testing.T) {
	t.Parallel()
	s := startReplicaSet(t, "pair")
	s.addReader()
	// Only the master's setting changes, as in the moment before the slave follows.
	master := s.nodes[0].env
	master.Settings.Store(settings(t, s.dirs[0], slices.Concat(s.keys[0], protected)...))
	connect(t, s.nodes[1]).call(request(codec.RequestAuthDeleteUser, "username", "eve"))
	_, kept := s.nodes[0].meta.Users.Table().User("eve")
	require.True(t, kept)
}

// Proves that a super user can tell whether two masters have the same password for a user, and is not shown it.
func TestPasswordsOfTwoMasters(t *testing.T) {
	t.Parallel()
	a, b := startProtected(t), startProtected(t)
	a.newUser(t, "eve", "Topic:A")
	b.newUser(t, "eve", "Topic:A")
	ofEve := func(p *peer) string {
		var users []fingerprint.User
		require.NoError(t, json.Unmarshal(p.call(request(codec.RequestAuthListUser, "rmqFingerprints", "true")).Body, &users))
		eve := users[slices.IndexFunc(users, func(u fingerprint.User) bool { return u.Username == "eve" })]
		require.Empty(t, eve.Password)
		return eve.Fingerprint
	}
	require.False(t, fingerprint.Differ(ofEve(a), ofEve(b)))
	b.ask(withBody(request(codec.RequestAuthUpdateUser, "username", "eve"), `{"password":"changed"}`), nil)
	require.True(t, fingerprint.Differ(ofEve(a), ofEve(b)))
}
