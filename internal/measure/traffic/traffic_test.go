package traffic

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
)

const sample = Header + "\n0,1024,0,3,0\n0,7,1,0,1\n1500,1000000,0,2,1\n"

func file(t testing.TB, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "trace.csv")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func open(t *testing.T, text string) *Reader {
	t.Helper()
	f, err := Scan(file(t, text))
	require.NoError(t, err)
	r, err := f.Open()
	require.NoError(t, err)
	t.Cleanup(r.Close)
	return r
}

// rewritten returns the messages of a trace as the writer spells them, up to the first error.
func rewritten(t *testing.T, text string) string {
	t.Helper()
	r := open(t, text)
	var out bytes.Buffer
	w := NewWriter(&out)
	for m, err := r.Next(); err == nil; m, err = r.Next() {
		require.NoError(t, w.Write(m))
	}
	require.NoError(t, w.Flush())
	return out.String()
}

// A trace has the same messages and the same summary however a spreadsheet has saved it.
func TestSavedBySpreadsheets(t *testing.T) {
	want, err := Scan(file(t, sample))
	require.NoError(t, err)
	require.Equal(t, Summary{
		Messages: 3, Bytes: 1_001_031, Span: 1500 * time.Millisecond,
		Topics: 2, Queues: 4, Producers: 2, MinSize: 7, MaxSize: 1_000_000, Sum: want.Sum,
	}, want.Summary)
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(strings.ReplaceAll(sample, ",", "\t"))
	require.NoError(t, err)

	for name, text := range map[string]string{
		"BOM and CRLF": "\ufeff" + strings.ReplaceAll(sample, "\n", "\r\n"),
		"CR":           strings.ReplaceAll(sample, "\n", "\r"),
		"no last LF":   strings.TrimSpace(sample),
		"UTF-16":       utf16,
		"empty cells":  "Friday,,\n\n" + strings.ReplaceAll(sample, "\n", ",,\n,,,,\n"),
		"German":       "sep=;\n" + strings.NewReplacer(",", ";", "1024", "1.024,00", "1000000", "1.000.000").Replace(sample),
		"English":      strings.NewReplacer("1024", "1024.0", "1000000", `"1,000,000"`).Replace(sample),
		"French":       strings.NewReplacer(",", " ; ", "1500", "1\u202f500").Replace(sample),
		"filtered":     Header + "\n900,1024,8,3,5\n900,7,2,0,4\n2400,1000000,8,2,4\n",
		"rearranged":   "Note,Topic,Queue,Producer,Size Bytes,Time (ms)\n\"a, b\",0,3,0,1024,0\n,1,0,1,7,0\n,0,2,1,1000000,1500\n",
	} {
		got, err := Scan(file(t, text))
		require.NoError(t, err, name)
		require.Equal(t, want.Summary, got.Summary, name)
		require.Equal(t, sample, rewritten(t, text), name)
	}

	other, err := Scan(file(t, strings.Replace(sample, "0,2,1", "0,1,1", 1)))
	require.NoError(t, err)
	require.NotEqual(t, want.Sum, other.Sum)
}

// A row that could be misread is rejected with its line.
func TestBadLines(t *testing.T) {
	for row, want := range map[string]string{
		"1.5E+06,1,0,0,0":                 `time_ms is "1.5E+06"`,
		"2000,1.000,0,0,0":                `size_bytes is "1.000"`,
		`2000,"1,5",0,0,0`:                `size_bytes is "1,5"`,
		`2000,"0,500",0,0,0`:              `size_bytes is "0,500"`,
		`2000,"1234,567",0,0,0`:           `size_bytes is "1234,567"`,
		"2000,-1,0,0,0":                   `size_bytes is "-1"`,
		"2000,18446744073709551617,0,0,0": "size_bytes is",
		"2000,1,024,0,0,0":                "it has 6 fields",
		`2000,100.125,0,0,0`:              `size_bytes is "100.125"`,
		"2000,1,0,65536,0":                `queue is "65536"`,
		"2000,1,0,0":                      "it has 4 fields",
		strings.Repeat("1", 1<<17):        "it is longer",
	} {
		_, err := Scan(file(t, strings.ReplaceAll(sample, "\n", "\r\n")+row+"\n"))
		require.ErrorContains(t, err, "line 5: "+want)
	}
	for text, want := range map[string]string{
		"":                             "is not a trace",
		"0,1,0,0,0\n":                  "is not a trace",
		Header:                         "has no messages",
		Header + ",topic\n":            "line 1: the header needs the column topic",
		"born_time,store_time,size\n":  `has "born_time" and "store_time"`,
		"time,size,\xd6\xf7\xcc\xe2\n": "line 1: the header is not UTF-8",
		"time_ms,size_kb\n":            "line 1: the header needs the column size_bytes",
	} {
		_, err := Scan(file(t, text))
		require.ErrorContains(t, err, want)
	}
}

// The load generator reads rows, so they must cost no allocation.
func TestNextAllocatesNothing(t *testing.T) {
	for _, rows := range []string{
		"\n1000,1024,500,1,700",
		"\n2026-11-27T18:00:00.25+05:30,\"1,024.0\",orders,NULL,10.0.0.1:4711",
		"\n2,1,a,0,p\n1,1,b,0,q",
	} {
		r := open(t, Header+strings.Repeat(rows, 2000))
		var err error
		require.Zero(t, testing.AllocsPerRun(1000, func() { _, err = r.Next() }), rows)
		require.NoError(t, err)
	}
}

// Any file is rejected in one line, or is the same trace once it has been written again.
func FuzzTrace(f *testing.F) {
	f.Add(sample)
	f.Add("time_ms;size_bytes;topic;queue;producer\r\"1.000\";2,0;3;4;5")
	for _, text := range exports {
		f.Add(text)
	}
	for column := range spans {
		f.Add(withTimes(column))
	}
	for column := range doubts {
		f.Add(withTimes(column))
	}
	f.Fuzz(func(t *testing.T, text string) {
		want, err := Scan(file(t, text))
		if err != nil {
			require.NotContains(t, err.Error(), "\n")
			return
		}
		got, err := Scan(file(t, rewritten(t, text)))
		require.NoError(t, err)
		require.Nil(t, got.sorted, "the messages were not in order")
		require.Equal(t, want.Summary, got.Summary)
	})
}
