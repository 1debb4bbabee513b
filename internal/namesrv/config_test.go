package namesrv

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/require"

	"rmq/internal/base/config"
)

func load(text string) (*Settings, []config.Notice, error) {
	return LoadConfig(LoadOptions{File: "n.conf", Text: []byte(text), Strict: true, Getenv: func(name string) string {
		return map[string]string{"HOME": "/h", "ROCKETMQ_HOME": "/opt/rmq"}[name]
	}})
}

// Proves what holds where only the environment says anything.
func TestConfigDefaults(t *testing.T) {
	s, notices, err := load("")
	require.NoError(t, err)
	require.Empty(t, notices)
	want := DefaultConfig("/h")
	want.RocketmqHome = "/opt/rmq"
	want.HTTPPort, want.HTTPAddress, want.AnyHTTPPort = 9883, "127.0.0.1", true
	if d := cmp.Diff(want, *s.Get()); d != "" {
		t.Error(d)
	}
	require.Equal(t, "/h/namesrv/kvConfig.json", s.Get().KVConfigPath)
	require.Equal(t, config.Origin("environment ROCKETMQ_HOME"), s.Origin("rocketmqHome"))

	t.Setenv("HOME", "/h2")
	s, _, err = LoadConfig(LoadOptions{})
	require.NoError(t, err)
	require.Equal(t, "/h2/namesrv/namesrv.properties", s.Get().ConfigStorePath)
}

// Proves that the guides' file loads, and that what is printed of it gives the same configuration.
func TestGuideFile(t *testing.T) {
	text, err := os.ReadFile("testdata/namesrv.properties")
	require.NoError(t, err)
	s, notices, err := load(string(text))
	require.NoError(t, err)
	var said []string
	for _, n := range notices {
		said = append(said, n.String())
	}
	require.Equal(t, []string{
		"n.conf:6: clusterTest: has no effect here: there is no product environment to ask",
		"n.conf:7: productEnvName: has no effect here: there is no product environment to ask",
		"n.conf:9: serverWorkerThreads: has no effect here: connections are served by goroutines",
	}, said)
	want := DefaultConfig("/data")
	want.RocketmqHome = "/opt/rocketmq"
	want.HTTPPort, want.HTTPAddress, want.AnyHTTPPort = want.ListenPort+7, "127.0.0.1", true
	require.Equal(t, want, *s.Get())

	printed := s.Append(nil, false)
	require.Len(t, KeyNames(), strings.Count(string(printed), "\n")/2)
	again, notices, err := load(string(printed))
	require.NoError(t, err)
	require.Empty(t, notices)
	require.Equal(t, *s.Get(), *again.Get())
	require.Contains(t, string(s.Append(nil, true)), "# n.conf:2\nlistenPort=9876\n")
}

// misspelt are keys without which a server would be open.
var misspelt = map[string]string{
	"authenticationEnabeld=1": "authenticationEnabled", "tls.server.mod=1": "tls.server.mode", "tls.server.trustCertPth=1": "tls.server.trustCertPath",
	"Authorizationenabled=1": "authorizationEnabled", "uthenticationEnabled=1": "authenticationEnabled",
	"innerClientAuthenticationCredential=1": "innerClientAuthenticationCredentials",
}

// Proves each text of an error, once.
func TestConfigErrors(t *testing.T) {
	for text, want := range map[string]string{
		"listenPort=0":               "listenPort is 0: use a whole number from 1 to 65535",
		"bindAddress=127.0.0.1:9876": "bindAddress is 127.0.0.1:9876: use one address without a port",
		"httpPort=9876":              "httpPort is 9876: listenPort is the same: use another one, or 0 for none",
		"httpAddress=a b":            "httpAddress is a b: use one address without a port",
		"kvConfigPath=":              "kvConfigPath is empty: name a file",
		"configStorePath=":           "configStorePath is empty: name a file",
		"namesrvAddr=a:1":            "namesrvAddr: unknown key",
		"listenport=1":               "listenport: unknown key, did you mean listenPort?",
	} {
		_, _, err := load(text)
		require.EqualError(t, err, "n.conf:1: "+want)
	}
	for text, near := range misspelt {
		_, _, err := load(text)
		require.EqualError(t, err, "n.conf:1: "+text[:len(text)-2]+": unknown key, did you mean "+near+"?")
	}
	_, _, err := load(`a=\u`)
	require.ErrorContains(t, err, "read n.conf: line 1: ")
}

// Proves what can be changed at run time, and what cannot.
func TestConfigUpdate(t *testing.T) {
	s, _, err := load("configBlackList=enableTopicList")
	require.NoError(t, err)
	set := func(key, value string) []config.Setting {
		return []config.Setting{{Key: key, Value: value, From: "update"}}
	}
	next, changes, _, err := s.Update(set("orderMessageEnable", "true"))
	require.NoError(t, err)
	require.True(t, next.Get().OrderMessages)
	require.Equal(t, []config.Change{{Key: "orderMessageEnable", Old: "false", New: "true"}}, changes)
	for key, kind := range map[string]error{
		"enableTopicList": config.ErrDenied, "kvConfigPath": config.ErrDenied, "configStorePath": config.ErrDenied, "rocketmqHome": config.ErrDenied,
		"scanNotActiveBrokerInterval": config.ErrNotLive, "nothing": config.ErrUnknownKey,
	} {
		_, _, _, err := s.Update(set(key, "4"))
		require.ErrorIs(t, err, kind, key)
	}
	require.Equal(t, 5*time.Second, s.Get().ScanInterval)
}

// Proves where HTTP is served: where the file says, with the meaning that the keys always had, and else on loopback.
func TestConfigHTTP(t *testing.T) {
	for text, want := range map[string]string{
		"":                                    "127.0.0.1 9883 true",
		"bindAddress=127.0.0.2":               "127.0.0.2 9883 true",
		"bindAddress=10.0.0.1":                "127.0.0.1 9883 true",
		"httpAddress=10.0.0.1":                "10.0.0.1 9883 true",
		"httpPort=8080":                       " 8080 false",
		"httpPort=8080\nhttpAddress=10.0.0.1": "10.0.0.1 8080 false",
		"httpPort=0":                          " 0 false",
		"listenPort=65535":                    "127.0.0.1 65528 true",
	} {
		s, _, err := load(text)
		require.NoError(t, err, text)
		c := s.Get()
		require.Equal(t, want, fmt.Sprint(c.HTTPAddress, " ", c.HTTPPort, " ", c.AnyHTTPPort), text)
	}
}
