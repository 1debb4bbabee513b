// Command mqproxy takes the start lines of the mqproxy of Apache RocketMQ. Every broker has the gRPC port here, so it
// starts the mqbroker beside it:
//
//	mqproxy -pm local -bc conf/broker.conf -n 127.0.0.1:9876
//
// In Apache's default mode, cluster, it explains where clients connect instead, and exits with 2.
package main

import (
	"fmt"
	"os"
	"path/filepath"

	"rmq/internal/base/host"
)

func main() {
	self, err := os.Executable()
	broker := filepath.Join(filepath.Dir(self), "mqbroker"+host.ExeSuffix)
	if err == nil {
		args := append([]string{broker, "--mqproxy"}, os.Args[1:]...)
		err = host.Exec(broker, args, os.Environ())
	}
	fmt.Fprintf(os.Stderr, "mqproxy: start %s, which must be beside this program: %v\n", broker, err)
	os.Exit(2)
}
