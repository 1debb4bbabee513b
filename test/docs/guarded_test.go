//go:build linux

package docs

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/auth"
	"rmq/internal/lab/labtest"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
	"rmq/remoting/protocol"
)

// guarded is a broker on loopback with access control, the super user admin, and the user shop.
type guarded struct {
	t             *testing.T
	bin, dir      string
	namesrv, addr string
	clients       map[string]*remoting.Client // by user
	sent          int                         // messages, each of which has its own body
}

var errDenied = errors.New("denied")

const password = "12345678"

func startGuarded(t *testing.T, bin string) *guarded {
	t.Helper()
	b := &guarded{t: t, bin: bin, dir: t.TempDir(), clients: map[string]*remoting.Client{}}
	server := b.command(`exec mqbroker --dev --authenticationEnabled=true --authorizationEnabled=true --traceTopicEnable=true ` +
		`'--` + nodeSecretLine + `' '--initAuthenticationUser={"username":"admin","password":"` + password + `"}'`)
	var log labtest.Text
	server.Stderr = &log
	out, err := server.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() }) // the end of the test has killed it
	_, err = fmt.Fscanf(bufio.NewReader(out), "namesrv=%s broker=%s", &b.namesrv, &b.addr)
	require.NoError(t, err, log.String())

	for _, user := range []string{"admin", "shop"} {
		b.write(user+".yml", "accessKey: "+user+"\nsecretKey: "+password)
		c, err := remoting.NewClient(t.Context(), remoting.ClientOptions{
			CallTimeout: time.Minute, Credentials: auth.Credentials{AccessKey: user, SecretKey: password},
		})
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() })
		b.clients[user] = c
	}
	require.NoError(t, b.run("admin", "mqadmin createUser -c DefaultCluster -u shop -p "+password, ""))
	return b
}

func (b *guarded) write(file, text string) {
	require.NoError(b.t, os.WriteFile(b.dir+"/"+file, []byte(text), 0o600))
}

func (b *guarded) command(line string) *exec.Cmd {
	cmd := exec.CommandContext(b.t.Context(), "sh", "-c", line)
	cmd.Dir = b.dir
	cmd.Env = []string{"PATH=" + b.bin, "HOME=" + b.dir, "TMPDIR=" + b.dir, "NAMESRV_ADDR=" + b.namesrv, "team=shop"}
	return cmd
}

var denial = regexp.MustCompile(`(?i)no.permission|super user`)

// run runs mqadmin as a user. Its output must contain want.
func (b *guarded) run(user, line, want string) error {
	out, err := b.command(line + " --credentials " + user + ".yml").CombinedOutput()
	switch {
	case err != nil && denial.Match(out):
		return fmt.Errorf("%w: %s", errDenied, out)
	case err != nil:
		return fmt.Errorf("%w: %s", err, out)
	case !strings.Contains(string(out), want):
		return fmt.Errorf("it does not print %s: %s", want, out)
	}
	return nil
}

// grant gives shop one of the grants of a [policy].
func (b *guarded) grant(text string) error {
	command := "createAcl -s User:shop " + text
	switch kind, _, _ := strings.Cut(text, " "); kind {
	case "allow:":
		b.write("shop.txt", password)
		b.write("file.yml", "users: [{name: shop, passwordFile: shop.txt, "+text+"}]")
		command = "apply -f file.yml"
	case "accounts:":
		b.write("file.yml", text)
		command = "importAcl -f file.yml"
	}
	return b.run("admin", "mqadmin "+command+" -c DefaultCluster", "")
}

// attempt has shop run a command of mqadmin, or do "VERB TOPIC [GROUP]" by the requests of Apache's Java client.
// It returns errDenied if a right is missing.
func (b *guarded) attempt(action string) error {
	verb, rest, _ := strings.Cut(action, " ")
	topic, group, _ := strings.Cut(rest, " ")
	switch verb {
	case "mqadmin":
		return b.run("shop", action, "")
	case "create":
		return b.send("shop", topic, "", "KEYS", verb)
	case "reply":
		err := b.sendBy(codec.RequestSendReplyMessageV2, "shop", topic, "", "REPLY_TO_CLIENT", "nobody")
		if err != nil && strings.Contains(err.Error(), "nobody") { // the broker has looked for the requester
			return nil
		}
		return err
	}

	require.NoError(b.t, b.send("admin", topic, "", "KEYS", verb))
	stored := b.await(topic)
	back := fmt.Sprintf("group=%s offset=%d originTopic=%s delayLevel=", group, stored.PhysicalOffset, bare(topic))
	switch verb {
	case "send":
		return b.send("shop", topic, "", "KEYS", verb)
	case "timer":
		return b.thenRead(b.send("shop", topic, "", "KEYS", verb, "TIMER_DELAY_MS", "300"), "admin", topic, "audit")
	case "transaction":
		return b.thenRead(b.commit(topic), "admin", topic, "audit")
	case "print":
		return b.run("shop", "mqadmin consumeMessage -t "+topic, b.body())
	case "progress":
		require.NoError(b.t, b.thenRead(nil, "admin", topic, group))
		return b.run("shop", "mqadmin consumerProgress -t "+topic+" -g "+group, "")
	case "consume":
		return b.thenRead(nil, "shop", topic, group)
	case "retry":
		_, err := b.call("shop", codec.RequestConsumerSendMsgBack, back+"1")
		return b.thenRead(err, "shop", "%RETRY%"+group, group)
	case "give-up": // as an orderly consumer does
		err := b.send("shop", "%RETRY%"+group, "j=3 l=2", "RETRY_TOPIC", bare(topic), "DELAY", "5")
		return b.thenRead(err, "admin", "%DLQ%"+group, "audit")
	case "dead-letter":
		_, err := b.call("admin", codec.RequestConsumerSendMsgBack, back+"-1")
		require.NoError(b.t, err)
		return b.thenRead(nil, "shop", "%DLQ%"+group, group)
	}
	return fmt.Errorf("unknown verb %s", verb)
}

// bare returns a topic without its namespace.
func bare(topic string) string { return topic[strings.Index(topic, "%")+1:] }

// body is that of the last message.
func (b *guarded) body() string { return "message-" + strconv.Itoa(b.sent) }

// call sends a request. fields has NAME=VALUE, separated by blanks; a later value replaces an earlier one.
func (b *guarded) call(user string, code codec.RequestCode, fields string) (*codec.Command, error) {
	req := codec.NewRequest(code)
	req.Body = []byte(b.body())
	values := map[string]string{}
	for field := range strings.FieldsSeq(fields) {
		name, value, _ := strings.Cut(field, "=")
		values[name] = value
	}
	for name, value := range values {
		req.Add(name, value)
	}
	resp, err := b.clients[user].Call(b.t.Context(), b.addr, req)
	require.NoError(b.t, err)
	if protocol.ResponseCode(resp.Code) == protocol.ResponseNoPermission {
		return resp, fmt.Errorf("%w: %w", errDenied, resp.Err())
	}
	return resp, resp.Err()
}

func (b *guarded) send(user, topic, fields string, properties ...string) error {
	return b.sendBy(codec.RequestSendMessageV2, user, topic, fields, properties...)
}

// sendBy sends a new message to queue 0. properties are names and values in turn.
func (b *guarded) sendBy(code codec.RequestCode, user, topic, fields string, properties ...string) error {
	var encoded []byte
	for i := 0; i < len(properties); i += 2 {
		encoded = message.AppendProperty(encoded, properties[i], properties[i+1])
	}
	b.sent++
	_, err := b.call(user, code, fmt.Sprintf("a=senders b=%s c=TBW102 d=1 e=0 f=0 g=%d h=0 i=%s %s", topic, time.Now().UnixMilli(), encoded, fields))
	return err
}

// commit has shop send a message in a transaction.
func (b *guarded) commit(topic string) error {
	if err := b.send("shop", topic, "f=4", "TRAN_MSG", "true", "PGROUP", "senders", "UNIQ_KEY", "id"); err != nil {
		return err
	}
	half := b.await("RMQ_SYS_TRANS_HALF_TOPIC")
	_, err := b.call("shop", codec.RequestEndTransaction, fmt.Sprintf(
		"topic=%s producerGroup=senders tranStateTableOffset=%d commitLogOffset=%d commitOrRollback=8 msgId=id",
		topic, half.QueueOffset, half.PhysicalOffset))
	return err
}

// pull returns the last message if it is in queue 0 from an offset on, and otherwise nil. It commits that offset.
func (b *guarded) pull(user, topic, group string, offset int64) (*message.Record, error) {
	resp, err := b.call(user, codec.RequestPullMessage, fmt.Sprintf("consumerGroup=%s topic=%s queueId=0 queueOffset=%d commitOffset=%[3]d "+
		"maxMsgNums=32 sysFlag=5 suspendTimeoutMillis=0 subscription=* subVersion=0 expressionType=TAG", group, topic, offset))
	var r message.Record
	for rest := resp.Body; message.ParseRecord(rest, &r) == nil; rest = rest[r.Size:] {
		if string(r.Body) == b.body() {
			return &r, nil
		}
	}
	if code := protocol.ResponseCode(resp.Code); code == protocol.ResponsePullNotFound || code == protocol.ResponsePullRetryImmediately {
		err = nil
	}
	return nil, err
}

// await returns the last message once it is in a topic, and the name server has the route of that.
func (b *guarded) await(topic string) (r *message.Record) {
	labtest.Eventually(b.t, time.Minute, b.body()+" is in "+topic, func() bool {
		r, _ = b.pull("admin", topic, "audit", 0) // the topic may not exist yet
		req := codec.NewRequest(codec.RequestGetRouteInfoByTopic)
		req.Add("topic", topic)
		route, err := b.clients["admin"].Call(b.t.Context(), b.namesrv, req)
		return r != nil && err == nil && route.Err() == nil
	})
	return r
}

// thenRead has a user consume the last message from a topic, unless the step before has failed.
func (b *guarded) thenRead(before error, user, topic, group string) error {
	if before != nil {
		return before
	}
	r, err := b.pull(user, topic, group, b.await(topic).QueueOffset)
	if r == nil && err == nil {
		return fmt.Errorf("%w: the message is withheld", errDenied)
	}
	return err
}
