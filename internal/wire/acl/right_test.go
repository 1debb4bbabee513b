package acl

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/codec"
)

// Proves that resources, actions and decisions are read as Apache's tools write them and written the same way, and that a
// misspelt one is refused with what is wanted.
func TestNames(t *testing.T) {
	for text, want := range map[string]Resource{
		"*":                 {AnyResource, "", AnyName},
		"Topic:*":           {TopicResource, "", AnyName},
		"Topic:orders":      {TopicResource, "orders", Literal},
		"Group:pay*":        {GroupResource, "pay", Prefixed},
		"Cluster:a:b":       {ClusterResource, "a:b", Literal},
		"Namespace:tenant*": {NamespaceResource, "tenant", Prefixed},
	} {
		r, err := ParseResource(text)
		require.NoError(t, err)
		require.Equal(t, want, r)
		require.Equal(t, text, r.String())
	}
	r, err := ParseResource("gROUP:a")
	require.NoError(t, err)
	require.Equal(t, "Group:a", r.String())
	for _, text := range []string{"", "Topic", "Topic:", "Tpoic:a", "Any:*", ":a", "Topic:a*b", "Topic:**"} {
		_, err := ParseResource(text)
		require.ErrorContains(t, err, "want", text)
	}

	a, err := ParseActions([]string{"sub", "PUB"})
	require.NoError(t, err)
	require.Equal(t, "Pub,Sub", a.String())
	a, err = ParseActions([]string{"Get", "all"})
	require.NoError(t, err)
	require.Equal(t, "All", a.String())
	for _, names := range [][]string{nil, {""}, {"Pub", "Sbu"}, {"Any"}} {
		_, err := ParseActions(names)
		require.ErrorContains(t, err, "want All, Pub", names)
	}
	d, err := ParseDecision("deny")
	require.NoError(t, err)
	require.Equal(t, "Deny", d.String())
	_, err = ParseDecision("Forbid")
	require.ErrorContains(t, err, "want Allow or Deny")
}

// Proves that the right to a send is about the topic that the broker stores it in, in whatever order and under whichever names
// a request gives topics.
func TestSendRight(t *testing.T) {
	const seed = 7
	rnd := rand.New(rand.NewPCG(seed, seed))
	fields := []string{"a", "b", "topic", "c", "defaultTopic", "topic", "b"}
	for range 200 {
		req := codec.NewRequest(codec.RequestSendMessage)
		for _, name := range []string{"producerGroup", "defaultTopicQueueNums", "queueId", "sysFlag", "bornTimestamp", "flag"} {
			req.Add(name, "1")
		}
		for i, at := range rnd.Perm(len(fields)) {
			req.Add(fields[at], string(rune('p'+i)))
		}
		var h codec.SendHeader
		require.NoError(t, codec.ParseSendHeader(req, &h))
		needs, err := Send.Needs(nil, req)
		require.NoError(t, err)
		require.Equal(t, []Need{{TopicResource, h.Topic, Pub}}, needs)
	}
	_, err := Send.Needs(nil, codec.NewRequest(codec.RequestSendMessage))
	require.ErrorContains(t, err, "names no topic")
}

// Proves that the retry topic of a group needs the right to the group, and that what a request does not name is refused or
// passed over.
func TestRetryTopicsAndAbsentNames(t *testing.T) {
	req := codec.NewRequest(0)
	req.Add("topic", "%RETRY%g")
	for _, c := range []struct {
		right Right
		want  []Need
	}{
		{Send, []Need{{GroupResource, []byte("g"), Sub}}},
		{Topic("topic", Pub|Sub|Get), []Need{{GroupResource, []byte("g"), Sub | Get}}},
		{Group("topic", Get), []Need{{GroupResource, []byte("g"), Get}}},
		{Every(TopicIfNamed("other", Get), GroupIfNamed("other", Get), TopicsIfNamed("other", ";", Get)), nil},
	} {
		needs, err := c.right.Needs(nil, req)
		require.NoError(t, err)
		require.Equal(t, c.want, needs)
	}
	_, err := Pull.Needs(nil, req)
	require.EqualError(t, err, "the request names no consumerGroup")
	req.Add("topics", " a; ;%RETRY%b")
	needs, err := TopicsIfNamed("topics", ";", Get).Needs(nil, req)
	require.NoError(t, err)
	require.Equal(t, []Need{{TopicResource, []byte("a"), Get}, {GroupResource, []byte("b"), Get}}, needs)
}
