package process

import (
	"context"
	"errors"
	"net"
	"os"
	"time"
)

// notify reports a state to systemd, see sd_notify(3). It does nothing outside a unit of Type=notify.
func notify(state string) error {
	path := os.Getenv("NOTIFY_SOCKET")
	if path == "" {
		return nil
	}
	conn, err := new(net.Dialer).DialContext(context.Background(), "unixgram", path)
	if err != nil {
		return err
	}
	if err = conn.SetDeadline(time.Now().Add(5 * time.Second)); err == nil {
		_, err = conn.Write([]byte(state))
	}
	return errors.Join(err, conn.Close())
}
