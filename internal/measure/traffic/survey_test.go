package traffic

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// exports has the messages of sample as programs write them.
var exports = map[string]string{
	"MySQL": "id\tcreated_at\tLENGTH(body)\ttopic\tqueue_id\tclient_id\n" +
		"1\t2026-11-27 18:00:00.000\t1024\torders\t3\tapp\n" +
		"2\t2026-11-27 18:00:00.000\t7\tmails\tNULL\tNULL\n" +
		"3\t2026-11-27 18:00:01.500\t1000000\torders\t2\t\\N\n",
	"psql": " ts | size | topic | partition | producer\n----+----\n" +
		" 2026-11-27 18:00:00+00 | 1024 | a | 3 | p\n" +
		" 2026-11-27 18:00:00+00 | 7 | b | |\n" +
		" 2026-11-27 18:00:01.5+00 | 1000000 | a | 2 |\n(3 rows)\n",
	"pandas": ",time_s,bytes,topic,partition,producer,timestamp\n0,0.0,1024.0,a,3.0,\n1,1e-05,7.0,b,,1.0\n2,1.4999999999,1000000.0,a,2.0,1\n",
	"Kibana, newest first": `"@timestamp",bytes,"topic.keyword","kafka.partition","host.name"
"Nov 27, 2026 @ 18:00:01.500","1,000,000",a,2,q
"Nov 27, 2026 @ 18:00:00.000",7,b,"-",q
"Nov 27, 2026 @ 18:00:00.000","1,024",a,3,p`,
	"PowerShell": `#TYPE System.Management.Automation.PSCustomObject
"TimeMs","SizeBytes","Topic","QueueId","Producer"
"0,25","1024","a","3","p"
"0,25","7","b",,"q"
"1500,25","1000000","a","2","q"`,
	"German Excel":   "Zeit [s];Größe;Thema;Partition;Produzent\n1,000;1.024;\xe4;3;p\n1,000;7;\xf6;0;q\n2,500;1.000.000;\xe4;2;q\n",
	"Chinese Excel":  strings.Replace(sample, "time_ms,size_bytes", "时间(毫秒),大小", 1),
	"three decimals": "time_ms;size;topic;queue;producer\n1.000;1024.000;a;3.000;p\n1.000;7.000;b;0.000;q\n1501.000;1000000.000;a;2.000;q\n",
	"appended":       Header + "\n0,1024,a,3,p\n1500,1000000,a,2,q\n" + Header + "\n0,7,b,0,q\n",
	"bodies":         Header + ",body\n0,1024,a,3,p,\"x\"\"\n9,9,c,1,r,\"\n0,7,b,0,q,\n1500,1000000,a,2,q,\"\r\n\"",
	"stray quotes":   Header + ",note\n0,1024,a,3,p,\"x\n0,7,b,0,q,5\" disk\n1500,1000000,a,2,q,\"y\n",
	"JMeter":         "timeStamp,bytes,sentBytes,topic,queue,producer\n1795802400000,64,1024,a,3,p\n1795802400000,64,7,b,0,q\n1795802401500,64,1000000,a,2,q\n",
	"date and time": "date,time,size,topic,queue,producer\n2026-11-27,23:59:59.000,1024,a,3,p\n2026-11-27,23:59:59.000,7,b,0,q\n" +
		"2026-11-28,00:00:00.500,1000000,a,2,q\n",
	"synonyms too": "Time,Size\n" + strings.Replace(sample, Header, Header+",timestamp,time,bytes,partition,TimeMs", 1),
}

// An export has the same messages as its numbered and sorted form.
func TestExports(t *testing.T) {
	for name, text := range exports {
		t.Run(name, func(t *testing.T) { require.Equal(t, sample, rewritten(t, text)) })
	}
}

// withTimes turns "time_ms;0|5" into a trace with that title, separator and times.
func withTimes(column string) string {
	i := strings.IndexAny(column, separators)
	separator := column[i : i+1]
	text := column[:i+1] + "size\n"
	for at := range strings.SplitSeq(column[i+1:], "|") {
		text += `"` + at + `"` + separator + "100\n"
	}
	return text
}

// spans has the milliseconds that each column covers. Many resemble one of doubts.
var spans = map[string]int64{
	"time,2026-11-27T10:00:00Z|2026-11-27 18:00:01.25+0800":       1250,
	"time,2026-11-27 10:00:00 UTC|2026-11-27T06:30:02-03:30":      2000,
	"time,2026-10-25 02:59:59 +0200 CEST|2026-10-25 02:00:00+01":  1000,
	"time,2026-11-27 18:00:00 CST|2026-11-27 18:00:01 CST":        1000,
	"time,Fri, 27 Nov 2026 18:00:00 GMT|27-NOV-26 19:00:01 GMT+1": 1000,
	"time;01.02.2026 23:59:59,5|02.02.26 00:00:00":                500,
	"时间,2026/1/2 11:59:59|2026年1月2日 下午12:00:00":                   1000,
	"time,11/12/2026 11:59:59 PM|11/13/2026 12:00:00\u202fAM":     1000,
	"time,30/11/2026 23:59:59|01/12/2026 00:00:00":                1000,
	"time,01/02/2026 18:00:00|01/02/2026 18:00:03":                3000,
	"time,9:59:59.5|10:00:00":                                     500,
	"timestamp,1795802400|1795802403":                             3000,
	"ts,1795802400000|1795802400003":                              3,
	"storeTimestamp,1795802400000000|1795802400003000":            3,
	"time_ns,1795802400000000000|1795802400003000000":             3,
	"Time (µs),0|3000":                         3,
	"elapsed_ms,1795802400|1795802403":         3,
	"time_ms,0|1795802400":                     1795802400,
	"time_ms,1200000000|1200000003":            3,
	"time_ms,46353|46354":                      1,
	"time_ms,46353.75|46953.75":                600,
	"time_s,46353.75|46356.75":                 3000,
	"time_ms,1.7958024E+12|1.795802400003E+12": 3,
	"time_ms;0.000|26.417":                     26,
	"time_ms;26.417|1026.417":                  1000,
	"time_ms;0|26,417":                         26,
	"time_ms,0|26.417":                         26,
	"time_s,0|1.500":                           1500,
	"time_ms,0|26,417":                         26417,
	"time_ms;0|1.500":                          1500,
	"time_ms;0|999|26.417":                     26417,
	"time_ms;26.417|1.026.417":                 1_000_000,
}

var doubts = map[string]string{
	"time_ms,1795802400|1795802403":                         "looks like seconds since 1970: name the column time_s, or elapsed_ms",
	"time_ms,1795802400000000":                              "name the column time_us",
	"time_ms,1795802400000000000":                           "name the column time_ns",
	"time_s,1795802400000":                                  "name the column time_ms",
	"time,0|10":                                             "its unit is unknown",
	"times,0|10":                                            "its unit is unknown",
	"time_ms,20261127180000":                                "after the year 2262",
	"time_ms;0|26.417":                                      `line 3: time_ms is "26.417": its mark may separate thousands or decimals`,
	"time_ms;0.5|0,5|26.417":                                "thousands or decimals",
	"time_ms;990|1,011":                                     "thousands or decimals",
	"time_ms\t0|26,417":                                     "thousands or decimals",
	"time_s,0|26,417":                                       "thousands or decimals",
	"time_ms;46353,75|46353,76":                             "a date in days",
	"time,2461372.25":                                       "a date in days",
	"time_ms,1.7958E+12":                                    "has lost digits",
	"time_ms,1.00E+01|1.23E+05":                             "has lost digits",
	"time,01/02/2026 23:59:59|02/02/2026 00:00:00":          "the day or the month",
	"time,13/02/2026 18:00:00|02/13/2026 18:00:00":          "in one format",
	"time,2026-11-27 18:00:00|2026-11-27 18:00:00Z":         "in one format",
	"time,2026-10-25 02:59:59 CEST|2026-10-25 02:00:00 CET": "in one format",
	"time_ms,0|2026-11-27 18:00:00":                         "in one format",
	"time,23:59:59|00:00:00":                                "a day may have ended",
	"time,2026/11/27 18:00":                                 "a date with seconds",
	"time,00:01.5":                                          "a date with seconds",
	"time,2026-02-30 18:00:00":                              "a date with seconds",
	"time,0000-00-00 00:00:00":                              "a date with seconds",
	"time_ms,0|NULL":                                        `line 3: time_ms is "NULL"`,
	"response_time_ms,5":                                    "needs the column time_ms",
}

// A column of times is read if it has one meaning, and rejected with a fix if it has two.
func TestTimes(t *testing.T) {
	for column, want := range spans {
		f, err := Scan(file(t, withTimes(column)))
		require.NoError(t, err, column)
		require.Equal(t, want, f.Span.Milliseconds(), column)
	}
	for column, want := range doubts {
		_, err := Scan(file(t, withTimes(column)))
		require.ErrorContains(t, err, want, column)
	}
}

// The sizes settle the marks of the times, and the times those of the sizes.
func TestColumnsShareALocale(t *testing.T) {
	for rows, want := range map[string]string{
		"0;1\n26.417;1.024":          "26417,1024",
		"0;1.0\n26.417;100.0":        "26,100",
		"0.000;1.000\n26.417;64.000": "26,64",
		"0;1.000\n26;64.000":         "26,64000",
	} {
		require.Contains(t, rewritten(t, "time_ms;size\n"+rows), "\n"+want+",0,0,0\n", rows)
	}
}

// The parser of dates agrees with package time, and allocates nothing.
func TestDatesAgainstPackageTime(t *testing.T) {
	layouts := []string{time.RFC3339Nano, "1/2/2006 3:04:05.000000000 PM -0700", "Monday, January 2, 2006 15:04:05,999999999 -07:00"}
	rapid.Check(t, func(t *rapid.T) {
		want := number{rapid.Int64Range(0, 1<<33).Draw(t, "s"), rapid.Int64Range(0, 1e9-1).Draw(t, "ns")}
		zone := time.FixedZone("", 900*rapid.IntRange(-48, 56).Draw(t, "quarters"))
		text := time.Unix(want.whole, want.billionths).In(zone).AppendFormat(nil, rapid.SampledFrom(layouts).Draw(t, "layout"))
		got, _, ok := parseDate(text, american)
		require.True(t, ok, "%s", text)
		require.Equal(t, want, got, "%s", text)
		require.Zero(t, testing.AllocsPerRun(10, func() { parseDate(text, american) }))
	})
}

// Line breaks in quotes count as lines, wherever the buffer ends.
func TestLineAfterQuotedBreaks(t *testing.T) {
	rows := strings.Repeat("1,1,\"a\"\"\r\nbc\"\r\n", 10_000)
	_, err := Scan(file(t, "time_ms,size,body\n"+rows+"1,x\n"))
	require.ErrorContains(t, err, `trace.csv, line 20002: size is "x"`)
}

// Only unsorted rows are kept in memory, and only up to a limit.
func TestMemoryIsBounded(t *testing.T) {
	f, err := Scan(file(t, sample))
	require.NoError(t, err)
	require.Nil(t, f.sorted)
	f.layout.rows = maxUnsortedRows + 1
	require.ErrorContains(t, f.sort(), fmt.Sprintf("above %d: sort them by time_ms", maxUnsortedRows))
}

// A name that the scan has not seen is an error, not topic 0.
func TestChangedAfterScan(t *testing.T) {
	f, err := Scan(file(t, sample))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(f.path, []byte(Header+"\n0,1,new,0,0\n"), 0o600))
	r, err := f.Open()
	require.NoError(t, err)
	defer r.Close()
	_, err = r.Next()
	require.ErrorContains(t, err, "has changed")
}
