// Package version identifies this build of rmq.
package version

import (
	"regexp"
	"runtime/debug"

	"github.com/prometheus/client_golang/prometheus"
)

// next is the release that untagged builds lead to.
const next = "1.1.0"

var released = regexp.MustCompile(`^v(\d+\.\d+\.\d+)$`)

// String is the release, as "0.2.0", or for a build between releases the next one and the commit, as
// "1.0.0+1f0c9ab12de4.dirty"; dirty: with changes that are not committed.
func String() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return next
	}
	return of(info)
}

func of(info *debug.BuildInfo) string {
	if m := released.FindStringSubmatch(info.Main.Version); m != nil {
		return m[1]
	}
	v := next
	dirty := ""
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision" && s.Value != "":
			v += "+" + s.Value[:min(12, len(s.Value))]
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = ".dirty"
		}
	}
	return v + dirty
}

// Metric is rmq_build_info, which is always 1: its labels name the build.
func Metric() prometheus.Collector {
	opts := prometheus.GaugeOpts{
		Name:        "rmq_build_info",
		Help:        "The build that runs; always 1.",
		ConstLabels: prometheus.Labels{"version": String()},
	}
	return prometheus.NewGaugeFunc(opts, func() float64 { return 1 })
}

// NoBatches is the reason why a node gets no log that has had inner batches.
func NoBatches(peer string) string {
	return peer + " cannot read the inner batches of this log (queue.type=BatchCQ): run rmq 1.1 or later there"
}

// TooOld is the advice for a peer whose handshake lacks what every node of 1.0 sends.
func TooOld(peer string) string {
	return peer + " runs a release before 1.0: upgrade all nodes to 1.0 first, or stop them all for the upgrade"
}
