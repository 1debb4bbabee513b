package running

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"rmq/internal/base/config"
)

const (
	marginPercent = 2    // of a disk, kept below its threshold for other writers and for files that are written late
	besideLog     = 1.15 // disk space for each byte of log, with queues and index
	queueBytes    = 4096 // disk space of a queue with one message
)

// limits are the settings by which a broker deletes messages early or rejects sends.
type limits struct {
	key          string // of the lowest threshold of disk usage
	percent      int64
	retainBytes  int64 // fileReservedSize; 0: no limit
	segmentBytes int64
}

// limitsOf reads a broker's configuration. Defaults and ranges are Apache's, whose version 4 does not report the thresholds.
func limitsOf(keys map[string]string) limits {
	number := func(key string, otherwise int64) int64 {
		if n, err := config.ParseSize(keys[key]); err == nil && n > 0 {
			return n
		}
		return otherwise
	}
	const rejects, deletes = "diskSpaceWarningLevelRatio", "diskSpaceCleanForciblyRatio"
	l := limits{
		key:          rejects,
		percent:      min(max(number(rejects, 90), 35), 90),
		retainBytes:  number("fileReservedSize", 0),
		segmentBytes: number("mappedFileSizeCommitLog", 1<<30),
	}
	force := min(max(number(deletes, 85), 30), 85)
	if force < l.percent && !strings.EqualFold(keys["cleanFileForciblyEnable"], "false") {
		l.key = deletes
		l.percent = force
	}
	return l
}

// usage is one reading of a broker's disk and log.
type usage struct {
	percent      float64 // of the log's disk, rounded up
	queuePercent float64 // of the queues' disk
	totalBytes   float64
	usableBytes  float64 // 100 percent: the total without the blocks that are reserved for others
	start, end   int64   // positions of the log
}

var errNoUsage = errors.New("it reports no commitLogDirCapacity")

// usageOf reads the response to GET_BROKER_RUNTIME_INFO.
func usageOf(info map[string]string) (u usage, _ error) {
	// "Total : 50.0 GiB, Free : 20.0 GiB."
	words := strings.Fields(info["commitLogDirCapacity"])
	if len(words) != 8 {
		return u, errNoUsage
	}
	unit := func(word string) float64 { return math.Pow(1024, float64(strings.IndexByte("BKMGTPE", word[0]))) }
	number := func(text string) float64 {
		n, _ := strconv.ParseFloat(strings.Replace(text, ",", ".", 1), 64) // 0 if absent; Java formats by its locale
		return n
	}
	u.totalBytes = number(words[2]) * unit(words[3])
	if u.totalBytes < 1 {
		return u, errNoUsage
	}
	used := u.totalBytes - number(words[6])*unit(words[7])

	u.percent = 100 * number(info["commitLogDiskRatio"])
	if u.percent <= 0 { // Apache's broker has no ratio before its first message
		u.percent = 100 * used / u.totalBytes
	}
	u.queuePercent = 100 * number(info["consumeQueueDiskRatio"])
	u.usableBytes = u.totalBytes
	if u.percent > 1 {
		rounding := unit(words[3]) / 10
		u.usableBytes = min(u.totalBytes, (used+rounding)*100/(u.percent-1))
	}
	u.start = max(0, int64(number(info["commitLogMinOffset"])))
	u.end = max(0, int64(number(info["commitLogMaxOffset"])))
	return u, nil
}

// room returns the bytes that a log can grow by within its limits, and the limit that decides.
// sharers counts the logs on its disk, and queues the queues that the load adds to each.
func (l limits) room(u usage, sharers, queues int) (bytes int64, why string) {
	stopAt := float64(l.percent - marginPercent)
	free := (stopAt-u.percent)/100*u.usableBytes/float64(sharers) - float64(queues)*queueBytes
	why = fmt.Sprintf("has its disk %.0f %% full, with %s=%d", max(u.percent, u.queuePercent), l.key, l.percent)
	if free <= 0 || u.queuePercent >= stopAt {
		return 0, why
	}

	// The first byte in a segment allocates the whole next one.
	bytes = int64(free / besideLog)
	rest := (l.segmentBytes - u.end%l.segmentBytes) % l.segmentBytes
	bytes = min(bytes, rest+bytes/l.segmentBytes*l.segmentBytes)

	if retained := l.retainBytes - (u.end - u.start); l.retainBytes > 0 && retained < bytes {
		return max(0, retained), fmt.Sprintf("holds %s of log, with fileReservedSize=%s", size(u.end-u.start), size(l.retainBytes))
	}
	return bytes, why
}
