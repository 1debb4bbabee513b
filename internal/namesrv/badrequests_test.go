package namesrv

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/lab/labtest"
	"rmq/remoting/protocol"
)

// Proves that no request, whatever its header and body say, ends the name server or meets a fault of it, and that it goes
// on to serve brokers and clients.
func TestBadRequests(t *testing.T) {
	labtest.Long(t)
	f := newFixture(t, "", nil)
	c := f.dial()
	texts := map[string]string{
		"brokerName": "a", "brokerAddr": "127.0.0.1:10911", "clusterName": "c", "cluster": "c", "haServerAddr": "127.0.0.1:10912", "topic": "A",
		"namespace": OrderNamespace, "key": "A", "value": "a:1", "compressed": "false", "enableActingMaster": "true",
	}
	numbers := []string{"brokerId", "bodyCrc32", "heartbeatTimeoutMillis", "heartbeatTimeoutMills"}
	whole := string(register("a", "127.0.0.1:10911").Body)
	bodies := []string{"", "null", "[]", "[null]", "{}", "{", "\x00\xff",
		`{"topicConfigSerializeWrapper":null,"filterServerList":null}`,
		`{"topicConfigSerializeWrapper":{"dataVersion":null,"topicConfigTable":{"A":null,"B":{"topicName":null}}}}`,
		`{"queueDatas":[null,{"brokerName":"a","readQueueNums":-1}],"brokerDatas":[null]}`,
		strings.ReplaceAll(whole, ":8", ":-2147483648"), strings.ReplaceAll(whole, ":8", ":2147483647"), whole,
	}
	values := []string{"", "x", "-1", "0", "2147483647", "-2147483648", "9223372036854775807", "-9223372036854775808"}
	codes := append(SupportedCodes(), -1, 0, 999, 1<<31-1, -1<<31)
	for _, code := range codes {
		for _, body := range bodies {
			for _, v := range values {
				for _, withTexts := range []bool{true, false} {
					req := request(code, body)
					for name, text := range texts {
						if withTexts {
							req.Add(name, text)
						} else {
							req.Add(name, v)
						}
					}
					for _, name := range numbers {
						req.Add(name, v)
					}
					call(t, c, req)
					if f.n.server.Stats().Panics > 0 {
						t.Fatalf("%s met a fault, header %s, body %s", code, req.Ext, body)
					}
				}
			}
			call(t, c, request(code, body))
		}
	}
	require.Zero(t, f.n.server.Stats().Panics)
	require.Zero(t, call(t, c, register("fresh", "127.0.0.1:10911")).Code)
	require.Equal(t, protocol.ResponseSuccess, f.route(c, "A"))
}
