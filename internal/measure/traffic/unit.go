package traffic

import (
	"regexp"
	"strings"
	"time"
)

// timeUnit is a unit in which a column counts.
type timeUnit struct {
	length    time.Duration
	symbol    string
	name      string
	spellings string // in a title, as a regular expression
}

var timeUnits = []timeUnit{
	{time.Second, "s", "seconds", "s|secs?|seconds|秒"},
	{time.Millisecond, "ms", "milliseconds", "ms|msecs?|millis|milliseconds|毫秒"},
	{time.Microsecond, "us", "microseconds", "[uµμ]s|usecs?|micros|microseconds|微秒"},
	{time.Nanosecond, "ns", "nanoseconds", "ns|nsecs?|nanos|nanoseconds|纳秒"},
}

// Numbers look like dates from May 2014 to September 2039. A wider range would catch more counters of uptime.
const (
	firstUnixSecond = 1_400_000_000
	lastUnixSecond  = 2_200_000_000
)

// unitPattern matches any unit, in a group that is named after its symbol.
func unitPattern() string {
	var groups []string
	for _, u := range timeUnits {
		groups = append(groups, "(?P<"+u.symbol+">"+u.spellings+")")
	}
	return strings.Join(groups, "|")
}

// plural matches the titles whose last s is not a unit.
var plural = regexp.MustCompile(`(?i)(time|stamp|date|offset)s$`)

// namedUnit returns the unit in the title of the time column, or the zero value.
func namedUnit(title string) timeUnit {
	if plural.MatchString(title) {
		return timeUnit{}
	}
	for rank := withUnit; rank > unrelated; rank-- {
		pattern := titlePatterns()[colTime][rank]
		groups := pattern.FindStringSubmatch(lettersOf(title))
		for i, text := range groups {
			for _, u := range timeUnits {
				if text != "" && pattern.SubexpNames()[i] == u.symbol {
					return u
				}
			}
		}
		if groups != nil {
			break // ts is not t in seconds
		}
	}
	return timeUnit{}
}

// epochUnit returns the unit in which all times are recent if they count from 1970, or the zero value.
func epochUnit(times extent) timeUnit {
	for _, u := range timeUnits {
		perSecond := int64(time.Second / u.length)
		if times.low.whole/perSecond >= firstUnixSecond && times.high.whole/perSecond < lastUnixSecond {
			return u
		}
	}
	return timeUnit{}
}

// countsDays reports whether times look like the serial days of a spreadsheet, or like Julian days.
func countsDays(times extent, named timeUnit) bool {
	const (
		secondsPerDay = 86_400
		serial1970    = 25_569
		julian1970    = 2_440_587
	)
	mostDays := int64(31)
	if named.length == time.Second {
		mostDays = 1 // a trace of 31 s is plausible
	}
	if !times.fractions || times.high.whole-times.low.whole > mostDays {
		return false
	}
	recent := func(day int64) bool {
		return day >= firstUnixSecond/secondsPerDay && day < lastUnixSecond/secondsPerDay
	}
	return recent(times.low.whole-serial1970) || recent(times.low.whole-julian1970)
}

// chooseUnit returns the unit of a column of numbers. Its title and its values must not contradict each other.
func chooseUnit(first cell, times extent) (time.Duration, error) {
	named := namedUnit(first.title)
	epoch := epochUnit(times)
	switch {
	case named.length != 0 && strings.HasPrefix(lettersOf(first.title), "elapsed"):
		return named.length, nil
	case countsDays(times, named):
		return 0, first.reject("it looks like a date in days: export dates such as %s, or name the column elapsed_ms or elapsed_s if it has that unit",
			exampleDate)
	case named.length == 0 && epoch.length == 0:
		return 0, first.reject("its unit is unknown: name the column time_s, time_ms, time_us or time_ns")
	case named.length == 0:
		return epoch.length, nil
	case epoch.length != 0 && epoch != named:
		return 0, first.reject("it looks like %s since 1970: name the column time_%s, or elapsed_%s if it does count %s",
			epoch.name, epoch.symbol, named.symbol, named.name)
	}
	return named.length, nil
}
