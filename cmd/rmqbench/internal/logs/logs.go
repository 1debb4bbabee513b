// Package logs has the drivers of the embedded logs that are compared with the engine. Each runs in a process of its
// own, which also makes the load; see packages guest and ring.
//
// Files: logs describes each log and its settings, driver keeps their processes, process talks to one, session measures
// and reads back, and engine lets rmq's engine be killed like the others.
package logs

import (
	"cmp"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/bench/driver/peer"
	"rmq/internal/measure/results"
)

// kind describes a log.
type kind struct {
	name, title string
	builds      string // beside the log
	queues      bool   // records are read back from queues too
	noSync      string // why it has no sync flush

	program []string // with its arguments; for Java the main class
	jar     string   // has the version; "" unless it is Java
	jvm     []string // the flags that matter for the figures

	// settings are passed to the guest, and published.
	settings func(c results.Cell, segment int64) map[string]string
	tries    []map[string]string // of the search
}

// pebbleFile is the memtable size of CockroachDB, at which it begins a new file.
const pebbleFile = 64 << 20

var kinds = []kind{
	{
		name: "pebble", title: "pebble WAL", builds: "nothing", program: []string{"wal"},
		settings: func(c results.Cell, segment int64) map[string]string {
			file := min(segment, pebbleFile)
			if c.Extra["files"] == "segments" {
				file = segment // the writer waits for a sync at the end of each
			}
			return map[string]string{
				"Sync":            strconv.FormatBool(c.Flush == "sync"),
				"fileBytes":       strconv.FormatInt(file, 10),
				"recycledFiles":   strconv.FormatInt(2*segment/file, 10), // as much as the engine prepares before the load
				"WALBytesPerSync": strconv.FormatInt(c.Bytes("bytes_per_sync"), 10),
			}
		},
		tries: []map[string]string{{"bytes_per_sync": "512KiB"}, {"files": "segments"}},
	},
	{
		name: "rocketmq-store", title: "Apache RocketMQ store", builds: "queues, key index", queues: true,
		program: []string{"ApacheStore"}, jar: "rocketmq-store",
		// The collector is set as in runbroker.sh.
		jvm: []string{
			"-Xms2g", "-Xmx2g", "-XX:+UseG1GC", "-XX:G1HeapRegionSize=16m", "-XX:G1ReservePercent=25", "-XX:InitiatingHeapOccupancyPercent=30",
		},
		settings: func(c results.Cell, segment int64) map[string]string {
			return map[string]string{
				"flushDiskType":                    strings.ToUpper(c.Flush) + "_FLUSH",
				"mappedFileSizeCommitLog":          strconv.FormatInt(min(segment, 2<<30-4096), 10), // an int
				"warmMapedFileEnable":              cmp.Or(c.Extra["warm_files"], "false"),
				"dataReadAheadEnable":              cmp.Or(c.Extra["read_ahead"], "true"),
				"putConsumeQueueDataByFileChannel": cmp.Or(c.Extra["queues_by_channel"], "true"),
			}
		},
		tries: []map[string]string{{"warm_files": "true"}, {"queues_by_channel": "false"}, {"read_ahead": "false"}},
	},
	{
		name: "chronicle", title: "Chronicle Queue", builds: "sparse index",
		noSync:  "its appends do not wait for the disk, and it has no group commit",
		program: []string{"Chronicle"}, jar: "chronicle-queue",
		jvm: []string{"-Xms512m", "-Xmx512m", "-XX:+UseParallelGC", "-Dchronicle.analytics.disable=true", "-Djvm.resource.tracing=false"},
		settings: func(c results.Cell, _ int64) map[string]string {
			return map[string]string{"blockSize": strconv.FormatInt(cmp.Or(c.Bytes("block_size"), 64<<20), 10)}
		},
		tries: []map[string]string{{"block_size": "1GiB"}},
	},
}

// opened are the internal packages of the JDK that the libraries use.
var opened = strings.Fields("java.io java.lang java.lang.reflect java.nio java.util jdk.internal.misc jdk.internal.ref sun.nio.ch")

// missing names what is not installed, "" if everything is there.
func (d *Driver) missing() string {
	if d.jar == "" {
		return peer.MissingFile(d.home, d.program[0])
	}
	return cmp.Or(peer.MissingJar(d.home, d.jar), peer.MissingFile(d.home, d.program[0]+".class"))
}

// command returns the program and its arguments. scratch takes the files that a JVM leaves beside the log.
func (d *Driver) command(scratch string, measured bool) []string {
	if d.jar == "" {
		return append([]string{filepath.Join(d.home, d.program[0])}, d.program[1:]...)
	}
	args := []string{
		"java", "-cp", d.home + ":" + filepath.Join(d.home, "*"), "-Duser.home=" + scratch, "-Djava.io.tmpdir=" + scratch,
		"-XX:-UsePerfData", "-Djdk.net.hosts.file=/etc/hosts", // no name is looked up elsewhere
	}
	if measured {
		args = append(args, "-XX:+AlwaysPreTouch")
	}
	for _, p := range opened {
		args = append(args, "--add-opens=java.base/"+p+"=ALL-UNNAMED")
	}
	return slices.Concat(args, d.jvm, d.program)
}
