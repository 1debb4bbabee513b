package console

import (
	"html/template"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/internal/front/diagnose"
	"rmq/internal/wire/codec"
)

// tracks has the text for each state of a message in a group.
var tracks = map[diagnose.TrackStatus]string{
	diagnose.TrackConsumed:      "consumed or skipped", // an offset may have been moved past it
	diagnose.TrackFiltered:      "skipped: its tag is not subscribed to",
	diagnose.TrackPull:          "it pulls, and does not say what it has consumed",
	diagnose.TrackNotConsumed:   "not consumed yet",
	diagnose.TrackNotOnline:     "offline",
	diagnose.TrackBroadcast:     "broadcasting: each member keeps its own offsets",
	diagnose.TrackUnknownStatus: "unknown",
}

// count formats a number as both languages write it: 12,345.
func count[N int | int32 | int64](n N) string {
	text := strconv.FormatInt(int64(n), 10)
	start := 0
	if n < 0 {
		start = 1
	}
	for i := len(text) - 3; i > start; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// rate formats a number per second, with one decimal below 100.
func rate(x float64) string {
	if x == 0 || x >= 100 {
		return count(int64(x + 0.5))
	}
	return strconv.FormatFloat(x, 'f', 1, 64)
}

// percent formats a share, such as 0.25, as whole percent.
func percent(x float64) string {
	return strconv.Itoa(int(x*100+0.5)) + "%"
}

// lateAfter is the age of its oldest unconsumed message from which a group is marked as falling behind. It is the
// default of mqadmin startMonitoring.
const lateAfter = time.Minute

// isLate reports whether a message that was stored at ms has waited for too long. 0 means that none waits.
func isLate(ms int64) bool {
	return ms > 0 && time.Since(time.UnixMilli(ms)) > lateAfter
}

// trueFirst compares for a sort that puts true before false.
func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// protocolName spells the protocol of a connection.
func protocolName(name string) string {
	if name == codec.ClientGRPC {
		return "gRPC"
	}
	return "Remoting"
}

// perPage is the number of rows on one page of a list.
const perPage = 50

// pager describes the visible page of a list.
type pager struct {
	Find              string
	Total             int
	First, Last       int // of the rows on this page, counted from 1
	Previous, Further template.URL
}

// itself is the name function of [part] for rows that are just names.
func itself(name string) string {
	return name
}

// part keeps the rows whose names contain the parameter "find" of q, ignoring case. It returns the page of them that
// the parameter "page" selects.
func part[T any](rows []T, name func(T) string, q url.Values) ([]T, pager) {
	p := pager{Find: strings.TrimSpace(q.Get("find"))}
	if find := strings.ToLower(p.Find); find != "" {
		rows = slices.DeleteFunc(slices.Clone(rows), func(r T) bool {
			lower := strings.ToLower(name(r))
			return !strings.Contains(lower, find)
		})
	}
	p.Total = len(rows)

	last := max(p.Total-1, 0) / perPage
	n, _ := strconv.Atoi(q.Get("page")) // anything but a number gives the first page
	n = min(max(n, 0), last)

	// Links keep the query, except for the note of an action: that is shown only once.
	link := func(n int) template.URL {
		to := url.Values{}
		for name, values := range q {
			if name != "note" {
				to[name] = values
			}
		}
		to.Set("page", strconv.Itoa(n))
		return template.URL("?" + to.Encode()) //nolint:gosec // encoded
	}
	if n > 0 {
		p.Previous = link(n - 1)
	}
	if n < last {
		p.Further = link(n + 1)
	}

	start := n * perPage
	rows = rows[start:min(start+perPage, p.Total)]
	p.First = start + min(1, p.Total) // 0 for an empty list
	p.Last = start + len(rows)
	return rows, p
}
