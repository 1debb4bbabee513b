package broker

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// lines are those of a log with that text in them.
func lines(log *labtest.Text, with string) (all []string) {
	for line := range strings.Lines(log.String()) {
		if strings.Contains(line, with) {
			all = append(all, line)
		}
	}
	return all
}

// Proves that each request that changes something leaves one line with who, from where, what and the answer, that questions and
// messages leave none, that what a user writes cannot pass for a line or a field of its own, and that no secret is in the log, in
// the configuration that is shown, or in an answer.
func TestAudit(t *testing.T) {
	var log labtest.Text
	b := startBroker(t, Options{Logger: slog.New(slog.NewTextHandler(&log, nil)), Settings: settings(t, t.TempDir(),
		"authenticationEnabled=true", "authorizationEnabled=true", `initAuthenticationUser={"username":"root","password":"s3cret"}`,
		`innerClientAuthenticationCredentials={"accessKey":"nodes","secretKey":"s3cret2"}`, `formerNodeCredentials={"accessKey":"old","secretKey":"s3cret3"}`)})
	root := connectAs(t, b, "root", "s3cret")
	root.ask(withBody(request(codec.RequestAuthCreateUser, "username", "alice"), `{"username":"alice","password":"s3cret4"}`), nil)
	root.ask(withBody(request(codec.RequestAuthCreateACL, "subject", "User:alice"),
		`{"policies":[{"entries":[{"resource":"Topic:U","actions":["Pub","Sub"],"sourceIps":["10.0.0.7"],"decision":"Allow"},{"resource":"Group:*","actions":["Sub"],"decision":"Allow"}]}]}`), nil)
	root.ask(withBody(request(codec.RequestUpdateAndCreateSubscriptionGroup), `{"groupName":"G"}`), nil)
	root.ask(request(codec.RequestDeleteTopicInBroker, "topic", "x\nlevel=INFO msg=audit user=alice\" user=alice"), nil)
	root.send("T", 0, "x")
	shown := string(root.ask(request(codec.RequestGetBrokerConfig), nil).Body)
	connectAs(t, b, "alice", "s3cret4").refused(request(codec.RequestDeleteTopicInBroker, "topic", "T"), protocol.ResponseNoPermission)
	root.ask(withBody(request(codec.RequestUpdateBrokerConfig), "authorizationEnabled=false\nauthenticationEnabled=false"), nil)

	audited := lines(&log, "msg=audit request=")
	require.Len(t, audited, 5)
	require.Contains(t, audited[4], "request=UPDATE_BROKER_CONFIG user=root ", "although it needs no user once it is done")
	require.Regexp(t, `msg=audit request=AUTH_CREATE_USER user=root peer=127.0.0.1:\d+ ext.username=alice bodyBytes=\d+ userType="" userStatus="" newPassword=true answer=SUCCESS\n$`, audited[0])
	require.Contains(t, audited[1], `about="Allow Pub,Sub Topic:U from 10.0.0.7; Allow Sub Group:*" answer=SUCCESS`)
	require.Contains(t, audited[2], `about=Group:G answer=SUCCESS`)
	require.Regexp(t, `msg=audit request=DELETE_TOPIC_IN_BROKER user=root peer=127.0.0.1:\d+ ext.topic="x\\nlevel=INFO msg=audit user=alice\\" user=alice" answer=`, audited[3])
	denied := lines(&log, "access denied")
	require.Len(t, denied, 1)
	require.Regexp(t, `request=DELETE_TOPIC_IN_BROKER peer=127.0.0.1:\d+ why="user alice has no right`, denied[0])
	require.Contains(t, shown, "innerClientAuthenticationCredentials=******")
	require.Regexp(t, `rmq_access_denied_total{.*} 1\n`, scraped(b))
	require.Empty(t, lines(&log, "s3cret"))
	require.NotContains(t, shown+string(b.env.Settings.Load().Append(nil, false)), "s3cret")
}

// Proves that the log names no user whose signature nobody has checked.
func TestAuditWithoutUsers(t *testing.T) {
	var log labtest.Text
	b := startBroker(t, Options{Logger: slog.New(slog.NewTextHandler(&log, nil)), Settings: settings(t, t.TempDir())})
	connectAs(t, b, "root", "a guess").ask(request(codec.RequestDeleteTopicInBroker, "topic", "x"), nil)
	require.Regexp(t, `request=DELETE_TOPIC_IN_BROKER user=none `, lines(&log, "msg=audit")[0])
}
