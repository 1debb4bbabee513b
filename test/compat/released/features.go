package main

import (
	"context"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/message"
)

// feature is stored state that came after the first release. Package compat has a check of the same name.
type feature struct {
	name  string
	keys  map[string]string // of the brokers
	write func(s *session)
}

var features = []feature{
	{"timer", map[string]string{"timerMaxDelaySec": "2000000000"}, (*session).timer},
	{"users", map[string]string{
		"innerClientAuthenticationCredentials": `{"accessKey":"nodes","secretKey":"sample"}`,
	}, (*session).users},
	{"pop", nil, (*session).pop},
	{"lite", nil, (*session).lite},
	{"checksum", nil, (*session).checksum},
	{"deleted", nil, (*session).deleted},
	{"quotas", nil, (*session).quotas},
}

// featureKeys returns the configuration that the features need.
func (w *writer) featureKeys() map[string]string {
	keys := map[string]string{}
	for _, f := range features {
		maps.Copy(keys, f.keys)
	}
	return keys
}

// useFeatures leaves state of each feature at the broker that leads, and then takes the steps.
func (w *writer) useFeatures(ctx context.Context, leader string, e *Expected, steps []step) error {
	cl, err := remoting.NewClient(ctx, remoting.ClientOptions{})
	if err != nil {
		return err
	}
	defer func() { _ = cl.Close() }()
	s := &session{addr: leader, invoke: func(req *codec.Command) (*codec.Command, error) {
		return cl.Call(ctx, leader, req)
	}}
	for _, f := range features {
		f.write(s)
		if s.err != nil {
			return fmt.Errorf("%s: %w", f.name, s.err)
		}
		e.Features = append(e.Features, f.name)
	}
	for _, take := range steps {
		if err := take(ctx, s); err != nil {
			return err
		}
	}
	return s.err
}

// step leaves state that only one sample has.
type step func(ctx context.Context, s *session) error

// session sends requests until the first one fails.
type session struct {
	addr   string
	invoke func(req *codec.Command) (*codec.Command, error)
	err    error
}

// call sends a request. fields has NAME=VALUE, separated by blanks; · is a blank in a value.
func (s *session) call(code codec.RequestCode, body, fields string) *codec.Command {
	req := codec.NewRequest(code)
	req.Body = []byte(body)
	for field := range strings.FieldsSeq(fields) {
		name, value, _ := strings.Cut(field, "=")
		req.Add(name, strings.ReplaceAll(value, "·", " "))
	}
	if s.err != nil {
		return req
	}
	resp, err := s.invoke(req)
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		s.err = fmt.Errorf("request %d %s: %w", code, fields, err)
		return req
	}
	return resp
}

// topic creates a topic with one queue.
func (s *session) topic(name, more string) {
	const fields = " defaultTopic=TBW102 readQueueNums=1 writeQueueNums=1 perm=6 topicFilterType=SINGLE_TAG order=false "
	s.call(codec.RequestUpdateAndCreateTopic, "", "topic="+name+fields+more)
}

// send stores a message with one property.
func (s *session) send(topic, body, name, value string) {
	props := message.AppendProperty([]byte(nil), name, value)
	s.call(codec.RequestSendMessageV2, body, "a=Writers b="+topic+" c=TBW102 d=1 e=0 f=0 g=1 h=0 i="+string(props))
}

// decades is a time, in ms, that does not pass while the samples are in use.
var decades = strconv.FormatInt((50 * 365 * 24 * time.Hour).Milliseconds(), 10)

// timer leaves one timed message that was delivered, and one that waits.
func (s *session) timer() {
	s.topic("Timed", "")
	s.send("Timed", "waits", "TIMER_DELAY_MS", decades)
	s.send("Timed", "delivered", "TIMER_DELAY_MS", "500")
}

// users leaves a user with a policy.
func (s *session) users() {
	const createUser, createACL = 3001, 3006
	s.call(createUser, `{"username":"shop","password":"12345678","userType":"Normal"}`, "username=shop")
	s.call(createACL, `{"policies":[{"entries":[{"resource":"Topic:Orders","actions":["Pub"],"decision":"Allow"}]}]}`,
		"subject=User:shop")
}

// pop leaves three messages: one that is in flight, one that is acknowledged, and one that is new.
func (s *session) pop() {
	const pop = 200050
	s.topic("Jobs", "")
	for _, body := range []string{"in-flight", "acknowledged", "new"} {
		s.send("Jobs", body, "KEYS", body)
	}
	time.Sleep(time.Second) // until the queue has them
	resp := s.call(pop, "",
		"consumerGroup=Workers topic=Jobs queueId=0 maxMsgNums=2 pollTime=0 bornTime=0 initMode=0 invisibleTime=1000")
	s.acknowledge("consumerGroup=Workers topic=Jobs", resp, 1)
}

// lite leaves a subscription to a lite topic, whose first message is acknowledged, and another lite topic.
func (s *session) lite() {
	const popLite, subscribe = 200070, 200071
	s.topic("Chats", "attributes=+message.type=LITE")
	s.call(codec.RequestUpdateAndCreateSubscriptionGroup,
		`{"groupName":"Chatters","consumeEnable":true,"retryMaxTimes":16,"attributes":{"+lite.bind.topic":"Chats"}}`, "")
	s.call(subscribe,
		`{"subscriptionSet":[{"action":"PARTIAL_ADD","clientId":"c1","group":"Chatters","topic":"Chats","liteTopicSet":["a"]}]}`, "")
	s.send("Chats", "acknowledged", "__LITE_TOPIC", "a")
	resp := s.call(popLite, "",
		"clientId=c1 consumerGroup=Chatters topic=Chats maxMsgNum=1 pollTime=5000 bornTime=0 invisibleTime=60000")
	s.acknowledge("consumerGroup=Chatters topic=Chats liteTopic=a", resp, 0)
	s.send("Chats", "other", "__LITE_TOPIC", "b")
	s.send("Chats", "new", "__LITE_TOPIC", "a")
}

// checksum leaves a record that ends with a checksum, as all records of a broker do.
func (s *session) checksum() {
	s.topic("Checked", "")
	s.send("Checked", "checked", "KEYS", "checked")
}

// deleted leaves a topic that was deleted, and one that was then created again. The log keeps their old messages.
func (s *session) deleted() {
	for _, topic := range []string{"Deleted", "Recreated"} {
		s.topic(topic, "")
		s.send(topic, "old", "KEYS", "old")
		s.call(codec.RequestDeleteTopicInBroker, "", "topic="+topic)
	}
	s.topic("Recreated", "")
	s.send("Recreated", "new", "KEYS", "new")
}

// quotas leaves a topic, a consumer group and a user with each quota that they can have.
func (s *session) quotas() {
	const createUser = 3001
	s.topic("Limited", "attributes=+quota.send.messages=100,+quota.send.bytes=1MiB")
	s.call(codec.RequestUpdateAndCreateSubscriptionGroup,
		`{"groupName":"Limited","consumeEnable":true,"attributes":{"+quota.receive.messages":"200","+quota.receive.bytes":"2MiB"}}`, "")
	const ofUser = "+quota.send.messages=300,+quota.send.bytes=3MiB,+quota.receive.messages=400,+quota.receive.bytes=4096"
	s.call(createUser, `{"username":"Limited","password":"87654321","userType":"Normal","attributes":"`+ofUser+`"}`,
		"username=Limited")
}

// acknowledge acknowledges the message at offset of the answer to a pop from the start of queue 0.
func (s *session) acknowledge(fields string, popped *codec.Command, offset int) {
	const ack = 200051
	receipt := fmt.Sprintf("0 %s %s %s 0 Sample 0 %d",
		popped.GetString("popTime"), popped.GetString("invisibleTime"), popped.GetString("reviveQid"), offset)
	s.call(ack, "", fmt.Sprintf("%s queueId=0 offset=%d extraInfo=%s", fields, offset, strings.ReplaceAll(receipt, " ", "·")))
}
