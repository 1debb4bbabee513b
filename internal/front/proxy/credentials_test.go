package proxy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	v2 "rmq/internal/wire/v2"
	"rmq/remoting/protocol"
)

// Proves that only an enabled user with some right to a topic gets its route, and that Deny Pub leaves it to a consumer.
func TestRoutesNeedARight(t *testing.T) {
	t.Parallel()
	r := newPlace(t, withUsers...).start(t)
	require.NoError(t, r.b.Metadata().Users.Adopt([]byte(`{"formatVersion":1,"users":[{"username":"shop","password":"p"}],
		"acls":[{"subject":"User:shop","policies":[{"entries":[
			{"resource":"Topic:o*","actions":["Pub","Sub"],"decision":"Allow"},
			{"resource":"Topic:orders","actions":["Pub"],"decision":"Deny"}]}]}]}`)))
	u := r.user(t, "c").signed("shop", "p")
	route := func(topic string) v2.Code {
		resp, err := u.QueryRoute(u.ctx, &v2.QueryRouteRequest{Topic: named(topic)})
		require.NoError(t, err)
		return resp.Status.Code
	}
	require.Equal(t, v2.Code_OK, route("orders"))
	require.Equal(t, v2.Code_UNAUTHORIZED, route("wages"))

	require.NoError(t, r.b.Metadata().Users.Change(func(t *acl.Table) (*acl.Table, error) {
		return t.UpdateUser(codec.UserInfo{Username: "shop", UserStatus: codec.UserDisabled})
	}))
	require.Equal(t, v2.Code_UNAUTHORIZED, route("orders"))
}

// startTeams returns a user whose policy is that of the manual for the topics C* and the groups g*, and one of another team.
func startTeams(t *testing.T) (r *running, own, other *user) {
	r = newPlace(t, append([]string{"recallMessageEnable", "true"}, withUsers...)...).start(t)
	const may = `","actions":["Pub","Sub","Get"],"decision":"Allow"}`
	policy := func(name, topics, groups string) string {
		return `{"subject":"User:` + name + `","policies":[{"entries":[{"resource":"Topic:` + topics + may +
			`,{"resource":"Group:` + groups + may + `,{"resource":"Topic:%DLQ%` + groups + may + `]}]}`
	}
	require.NoError(t, r.b.Metadata().Users.Adopt([]byte(`{"formatVersion":1,
		"users":[{"username":"own","password":"p"},{"username":"other","password":"p"}],
		"acls":[`+policy("own", "C*", "g*")+","+policy("other", "x*", "x*")+`]}`)))
	return r, r.user(t, "c1").signed("own", "p"), r.user(t, "c2").signed("other", "p")
}

// Proves that a team pops, retries, gives up and reads its dead letters, and that another can do none of it with its receipts.
func TestTeamConsumes(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"NORMAL", protocol.TypeLite} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			r, own, other := startTeams(t)
			r.makeTopic(t, "Chats", kind)
			if kind == protocol.TypeLite {
				_, _, err := own.start(v2.ClientType_LITE_PUSH_CONSUMER, "g")
				require.NoError(t, err)
				require.Equal(t, v2.Code_OK, own.sync(v2.LiteSubscriptionAction_PARTIAL_ADD, "Chats", "a"))
				require.NotEqual(t, v2.Code_OK, other.sync(v2.LiteSubscriptionAction_PARTIAL_ADD, "Chats", "a"))
				own.say("a", "x")
			} else {
				own.send(note("Chats", "1", "x"))
			}
			_, code := own.hide("g", "Chats", own.all("g", "Chats", 1, nil)[0], time.Millisecond)
			require.Equal(t, v2.Code_OK, code)
			retry := own.all("g", "Chats", 1, nil)[0]
			giveUp := func(u *user, group, topic string) v2.Code {
				resp, err := u.ForwardMessageToDeadLetterQueue(u.ctx, &v2.ForwardMessageToDeadLetterQueueRequest{
					Group: named(group), Topic: named(topic), ReceiptHandle: retry.SystemProperties.GetReceiptHandle(),
				})
				require.NoError(t, err)
				return resp.Status.Code
			}
			other.send(note("x", "2", "y"))
			other.all("x", "x", 1, nil)
			require.NotEqual(t, v2.Code_OK, other.ack("g", "Chats", retry))
			require.NotEqual(t, v2.Code_OK, giveUp(other, "g", "Chats"))
			giveUp(other, "x", "x") // the receipt then names a place in its own queue
			taken, _ := other.receive("x2", "%DLQ%x", 100*time.Millisecond, nil)
			require.NotContains(t, bodies(taken), "x")
			require.Equal(t, v2.Code_OK, giveUp(own, "g", "Chats"))
			for _, topic := range []string{"Chats", "%DLQ%g"} {
				_, st := other.receive("x", topic, time.Second, nil)
				require.Equal(t, v2.Code_UNAUTHORIZED, st.Code, st.Message)
			}
			reader := r.user(t, "c3").signed("own", "p")
			require.Equal(t, v2.Code_OK, reader.ack("g2", "%DLQ%g", reader.all("g2", "%DLQ%g", 1, nil)[0]))
		})
	}
}

// Proves that a team, and no other, commits its transactions and recalls its timed messages.
func TestTeamProduces(t *testing.T) {
	t.Parallel()
	_, own, other := startTeams(t)
	m := note("Carts", "1", "half")
	m.SystemProperties.MessageType = v2.MessageType_TRANSACTION
	half := own.send(m)
	m = note("Calls", "2", "timed")
	m.SystemProperties.MessageType = v2.MessageType_DELAY
	m.SystemProperties.DeliveryTimestamp = timestamppb.New(time.Now().Add(time.Hour))
	timed := own.send(m)
	for _, u := range []*user{other, own} {
		ended, err := u.EndTransaction(u.ctx, &v2.EndTransactionRequest{
			Topic: named("Carts"), MessageId: "1", TransactionId: half.TransactionId, Resolution: v2.TransactionResolution_COMMIT,
		})
		require.NoError(t, err)
		require.Equal(t, u == own, ended.Status.Code == v2.Code_OK, ended.Status.Message)
		recalled, err := u.RecallMessage(u.ctx, &v2.RecallMessageRequest{Topic: named("Calls"), RecallHandle: timed.RecallHandle})
		require.NoError(t, err)
		require.Equal(t, u == own, recalled.Status.Code == v2.Code_OK, recalled.Status.Message)
	}
	require.Equal(t, []string{"half"}, bodies(own.all("g", "Carts", 1, nil)))
}
