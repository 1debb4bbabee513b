package server

import (
	"errors"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"rmq/cmd/internal/process"
	"rmq/internal/base/config"
	"rmq/internal/base/vfs"
	"rmq/internal/broker/core/conf"
	"rmq/internal/server/reach"
)

// A broker that is told nothing about a network is somebody's first, often on a laptop, and serves only its own host. Earlier
// releases served others too, so this applies only to stores that began that way, which have a marker.

// firstMarker is an empty file in storePathRootDir.
const firstMarker = "this-host-only"

// inContainer is the variable by which the image shows that all its clients come from other addresses.
const inContainer = "RMQ_CONTAINER"

// networkKeys show that other hosts are meant to take part.
var networkKeys = []string{
	"bindAddress", "brokerIP1", "brokerIP2", "externalAddress", "externalListenPort", "brokerRole", "enableControllerMode",
	"haMasterAddress", "haStockPeers", "dLegerPeers", "innerClientAuthenticationCredentials", "anonymousAdminFrom",
	"httpAddress", "metricsPromExporterHost", reach.Key,
}

// thisHostOnly is the default of a first broker.
var thisHostOnly = config.Setting{Key: reach.Key, Value: reach.Local, From: "a start without a file or an address"}

// isFirstBroker reports whether thisHostOnly applies to settings.
func isFirstBroker(f *process.Flags, m *mode, settings *conf.Settings) bool {
	c := settings.Get()
	written := func(key string) bool { return settings.Origin(key) != config.Default }
	if f.File != "" || c.Authentication || os.Getenv(inContainer) != "" || slices.ContainsFunc(networkKeys, written) {
		return false
	}
	// The tools of a first broker may need NAMESRV_ADDR.
	byEnv := settings.Origin("namesrvAddr") == config.FromEnv("NAMESRV_ADDR")
	if len(c.NamesrvAddr) > 0 && (!m.withNamesrv || !byEnv || slices.ContainsFunc(c.NamesrvAddr, isRemote)) {
		return false
	}
	if _, err := os.Stat(filepath.Join(c.StorePathRootDir, firstMarker)); !errors.Is(err, fs.ErrNotExist) {
		return true
	}
	segments, _ := os.ReadDir(c.StorePathCommitLog) // the start reports a log that cannot be read
	return len(segments) == 0
}

func isRemote(addr string) bool {
	host, _, _ := net.SplitHostPort(addr) // it was reviewed
	ip, _ := netip.ParseAddr(host)
	return host != "localhost" && !ip.IsLoopback()
}

// markFirstBroker writes the marker if thisHostOnly is in force. It comes before the log, or a crash would leave the store open.
func markFirstBroker(settings *conf.Settings) error {
	if settings.Origin(reach.Key) != thisHostOnly.From {
		return nil
	}
	root := settings.Get().StorePathRootDir
	marker := filepath.ToSlash(filepath.Join(root, firstMarker))
	if _, err := os.Stat(marker); err == nil {
		return nil
	}
	if err := os.MkdirAll(root, 0o700); err != nil {
		return err
	}
	return vfs.ReplaceFile(vfs.OS, marker, nil)
}
