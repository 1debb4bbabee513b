package conf

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proves that an address which cannot work gets a notice, and that those of NAT and of containers get none.
func TestAdvertisedAddresses(t *testing.T) {
	const noHost = "is not the address or name of one host"
	for keys, want := range map[string]string{
		"brokerIP1=0.0.0.0":                             noHost,
		"brokerIP1=224.0.0.1":                           noHost,
		"brokerIP2=10.0.0.1,10.0.0.2":                   noHost,
		"externalAddress=10.0.0.256:1":                  noHost,
		"externalAddress=[::0]:1":                       noHost,
		"externalAddress=$(NODE_IP):1":                  noHost,
		"externalAddress=mq..example:1":                 noHost,
		"externalAddress=10.0.0.1:10912":                "this is haListenPort",
		"externalAddress=a:1 directClientsFrom=0.0.0.0": "no client has the address",
		"brokerIP1=10.0.0.1 bindAddress=127.0.0.1":      "listens only at",
		"brokerIP1=127.0.0.1 namesrvAddr=10.0.0.2:9876": "clients on other hosts",

		"brokerIP1=203.0.113.1 bindAddress=10.0.0.1": "",
		"brokerIP1=127.0.0.1":                        "",
		"brokerIP1=rmq_broker-0.rmq.svc.":            "",
		"externalAddress=[2001:db8::1]:1":            "",
		"externalAddress=localhost:1":                "",
	} {
		_, notices, err := onHost(strings.ReplaceAll(keys+" anonymousAdminFrom=*", " ", "\n"), "NAMESRV_ADDR=a:1")
		require.NoError(t, err, keys)
		got := strings.Join(said(notices), "|")
		require.Contains(t, got, want, keys)
		require.Equal(t, want == "", got == "", "%s: %s", keys, got)
	}
}
