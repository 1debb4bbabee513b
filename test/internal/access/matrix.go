// Package access asks a server for everything that it answers, as everybody who may come: strangers, users with and without rights,
// nodes. What must be refused follows from the tables of requests.
package access

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/auth"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// Who comes, beside strangers. Servers under test have Root as their first user, and Node for the credentials of nodes.
var (
	Root = auth.Credentials{AccessKey: "root", SecretKey: "root-secret"}
	Node = auth.Credentials{AccessKey: "node", SecretKey: "node-secret"}

	allowed   = auth.Credentials{AccessKey: "allowed", SecretKey: "allowed-secret"} // has every right that a request needs
	unallowed = auth.Credentials{AccessKey: "unallowed", SecretKey: "unallowed-secret"}
	wrong     = auth.Credentials{AccessKey: "root", SecretKey: "a guess"}
)

// Keys are the lines of a configuration that wants all this.
func Keys() map[string]string {
	return map[string]string{
		"authenticationEnabled": "true", "authorizationEnabled": "true",
		"initAuthenticationUser":               `{"username":"root","password":"root-secret"}`,
		"innerClientAuthenticationCredentials": `{"accessKey":"node","secretKey":"node-secret"}`,
	}
}

// fields are what requests say, so that every right finds what it is about. Nothing of it exists.
var fields = map[string]string{
	"topic": "NoTopic", "b": "NoTopic", "topicList": "NoTopic", "group": "NoGroup", "consumerGroup": "NoGroup", "producerGroup": "NoGroup", "a": "NoGroup",
	"srcGroup": "NoGroup", "destGroup": "NoGroup2", "groupName": "NoGroup", "compareGroup": "NoGroup", "filterGroups": "NoGroup", "clientID": "c",
	"parentTopic": "NoTopic",
	"username":    "nobody", "subject": "User:nobody", "namespace": "NoSpace", "key": "k", "brokerName": "no-broker", "clusterName": "c", "cluster": "c",
	"commitOrRollback": "8",
}

const body = `{"clientID":"c","consumerDataSet":[{"groupName":"NoGroup","subscriptionDataSet":[{"topic":"NoTopic"}]}],"consumerGroup":"NoGroup","topic":"NoTopic",
	"acks":[{"c":"NoGroup","t":"NoTopic"}],"mqSet":[{"topic":"NoTopic","brokerName":"b","queueId":0}],"group":"NoGroup","subscriptionData":{"topic":"NoTopic"},"topicConfigList":[{"topicName":"NoTopic"}],
	"groupName":"NoGroup","groupConfigList":[{"groupName":"NoGroup"}],"topicList":["NoTopic"],"subscriptionSet":[{"group":"NoGroup","topic":"NoTopic"}]}`

func request(code codec.RequestCode) *codec.Command {
	req := codec.NewRequest(code)
	for _, name := range slices.Sorted(func(yield func(string) bool) {
		for name := range fields {
			if !yield(name) {
				return
			}
		}
	}) {
		req.Add(name, fields[name])
	}
	if code != codec.RequestUpdateBrokerConfig && code != codec.RequestUpdateNameServerConfig { // which take properties, or change nothing
		req.Body = []byte(body)
	}
	return req
}

// Matrix sends every request of a table as everybody, and requires that those are refused, and only those, who lack the right to it.
// cluster is what policies call the cluster of the server at addr.
func Matrix(t *testing.T, addr, cluster string, rights map[codec.RequestCode]acl.Right) {
	t.Helper()
	root := dial(t, addr, Root)
	for _, c := range []auth.Credentials{allowed, unallowed} {
		make := codec.NewRequest(codec.RequestAuthCreateUser)
		make.Add("username", c.AccessKey)
		make.Body = codec.EncodeBody(codec.UserInfo{Password: c.SecretKey})
		ask(t, root, make)
	}
	grant := codec.NewRequest(codec.RequestAuthCreateACL)
	grant.Add("subject", "User:"+allowed.AccessKey)
	grant.Body = codec.EncodeBody(codec.ACLInfo{Policies: []codec.PolicyInfo{{Entries: entries(t, cluster, rights)}}})
	ask(t, root, grant)

	var wg sync.WaitGroup
	for _, who := range []struct {
		name string
		keys auth.Credentials
		may  func(r acl.Right) bool
	}{
		{"a stranger", auth.Credentials{}, acl.Right.ForAnyone},
		{"a wrong password", wrong, acl.Right.ForAnyone},
		{"a user without the right", unallowed, func(r acl.Right) bool { return r.ForAnyone() || r.ForUsers() }},
		{"a user with the right", allowed, func(r acl.Right) bool { return !r.ForNodes() && !r.ForSuperUsers() }},
		{"a super user", Root, func(r acl.Right) bool { return !r.ForNodes() }},
		{"a node", Node, func(acl.Right) bool { return true }},
	} {
		conn := dial(t, addr, who.keys)
		wg.Go(func() {
			for code, right := range rights {
				resp, err := call(conn, request(code))
				if err != nil {
					t.Errorf("%s as %s: %v", code, who.name, err)
					continue
				}
				refused := strings.HasPrefix(string(resp.Remark), "access denied: ")
				if refused == who.may(right) || refused && resp.Code != int32(protocol.ResponseNoPermission) {
					t.Errorf("%s as %s: refused %t, answer %d %s", code, who.name, refused, resp.Code, resp.Remark)
				}
			}
		})
	}
	wg.Wait()
}

// entries allow exactly what the requests of a table need.
func entries(t *testing.T, cluster string, rights map[codec.RequestCode]acl.Right) []codec.PolicyEntryInfo {
	t.Helper()
	actions := map[string][]string{}
	for code, right := range rights {
		needs, err := right.Needs(nil, request(code))
		require.NoError(t, err, code)
		for _, n := range needs {
			name := string(n.Name)
			if n.Type == acl.ClusterResource {
				name = cluster
			}
			key := fmt.Sprintf("%s:%s", n.Type, name)
			actions[key] = append(actions[key], n.Actions.Names()...)
		}
	}
	var all []codec.PolicyEntryInfo
	for resource, names := range actions {
		all = append(all, codec.PolicyEntryInfo{Resource: resource, Actions: names, Decision: "Allow", SourceIPs: []string{"127.0.0.0/8"}})
	}
	require.NotEmpty(t, all)
	return all
}

func dial(t *testing.T, addr string, keys auth.Credentials) *remoting.Conn {
	t.Helper()
	client, err := remoting.NewClient(context.Background(), remoting.ClientOptions{Credentials: keys})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	conn, err := client.Conn(t.Context(), addr)
	require.NoError(t, err)
	return conn
}

func call(conn *remoting.Conn, req *codec.Command) (*codec.Command, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	return conn.Call(ctx, req)
}

func ask(t *testing.T, conn *remoting.Conn, req *codec.Command) {
	t.Helper()
	resp, err := call(conn, req)
	require.NoError(t, err)
	require.NoError(t, resp.Err())
}
