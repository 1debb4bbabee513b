package filter_test

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/filter"
)

func propertiesOf(pairs []string) filter.Lookup {
	m := map[string][]byte{}
	for _, kv := range pairs {
		if name, v, ok := strings.Cut(kv, "="); ok {
			m[name] = append([]byte{}, v...)
		}
	}
	return func(name string) []byte { return m[name] }
}

// Proves that expressions mean what they mean to Apache. What it refuses is refused, and so is text behind a whole expression,
// which it passes over.
func TestSQLAsApache(t *testing.T) {
	text, err := os.ReadFile("testdata/sql92.txt")
	require.NoError(t, err)
	rows := 0
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		f := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		rows++
		s, err := filter.ParseSQL(f[1])
		if err != nil {
			if f[0] != "E" {
				require.ErrorContains(t, err, "expected AND, OR or the end", line)
			}
			continue
		}
		require.Equal(t, f[0] == "T", s.Match(propertiesOf(f[2:])), line)
		require.NotEqual(t, "E", f[0], line)
	}
	require.Greater(t, rows, 300)
}

// Proves that a wrong expression is told where it is wrong and what to write.
func TestSQLErrors(t *testing.T) {
	for text, want := range map[string]string{
		"":                          "column 1: expected a property, a value or (, found the end",
		"a = ":                      "column 5: expected a property, a value or (, found the end",
		"a = 1 b = 2":               "column 7: expected AND, OR or the end, found b",
		"a LIKE 'x%'":               "column 3: expected AND, OR or the end, found LIKE",
		"a != 1":                    "column 3: != is not known: write <>",
		`a = "x"`:                   `column 5: '"' cannot stand here: put text between single quotes`,
		"ä = 1":                     "column 1: 'ä' cannot stand here",
		"a = 'ä' AND b = 'x":        "column 17: the string does not end",
		"a > 'x'":                   "column 5: expected a number or a property, found the string 'x'",
		"a = NULL":                  "column 5: nothing is equal to NULL: write IS NULL",
		"a IN (1)":                  "column 7: expected a string as in 'text', found 1",
		"a IS 5":                    "column 6: expected NULL, found 5",
		"a NOT 5":                   "column 7: expected BETWEEN, IN, CONTAINS, STARTSWITH or ENDSWITH after NOT, found 5",
		"a NOT 'IN' ('x')":          "column 7: expected BETWEEN, IN,",
		"a BETWEEN 5 AND 1":         "column 11: the lower bound of BETWEEN is above the upper one",
		"a AND 5":                   "column 7: expected a condition, found a value",
		"a = 007":                   "column 5: a whole number does not begin with 0",
		"a = 99999999999999999999":  "column 5: the number is out of range",
		"(a = 1":                    "column 7: expected ), found the end",
		"a = 1 /* x":                "column 7: the comment does not end: write */",
		strings.Repeat("(", 1000):   "it is nested more than 200 deep",
		strings.Repeat("a", 70_000): "it has 70000 bytes, the limit is 65536",
	} {
		_, err := filter.ParseSQL(text)
		require.ErrorContains(t, err, want)
		var e *filter.SQLError
		require.ErrorAs(t, err, &e)
		require.Less(t, len(err.Error()), 500)
	}
}

// Proves that a long expression, as programs make them, is taken, and that a match does not allocate.
func TestSQLLong(t *testing.T) {
	s, err := filter.ParseSQL(strings.Repeat("a = 'x' OR ", 5000) + "a > 5 AND b IN ('y')")
	require.NoError(t, err)
	p := propertiesOf([]string{"a=6", "b=y"})
	require.True(t, s.Match(p))
	require.Zero(t, testing.AllocsPerRun(10, func() { s.Match(p) }))
}

// Proves that a match does not allocate for a property that is no number, or none that fits, either.
func TestSQLNoNumber(t *testing.T) {
	for _, text := range []string{"a > 5", "a = 5000000000", "a > 5.5", "a > b"} {
		s, err := filter.ParseSQL(text)
		require.NoError(t, err)
		for _, v := range []string{"", "x", "-", "6.5", "1.2.3", "2026-01-31", "5e", "12 kg", "99999999999999999999", "5_0"} {
			p := propertiesOf([]string{"a=" + v, "b=5"})
			require.Zero(t, testing.AllocsPerRun(10, func() { s.Match(p) }), "%s, a=%s", text, v)
		}
	}
}

// Proves that AND and OR follow SQL's logic of three values, with the unknown operand on either side.
func TestSQLUnknown(t *testing.T) {
	for text, want := range map[string]bool{
		"NOT (missing > 1 AND a = 2)": true,
		"NOT (a = 2 AND missing > 1)": true,
		"NOT (missing > 1 AND a = 3)": false,
		"missing > 1 AND a = 3":       false,
		"missing > 1 OR a = 3":        true,
		"NOT (missing > 1 OR a = 2)":  false,
		"NOT (a = 2 OR missing > 1)":  false,
	} {
		s, err := filter.ParseSQL(text)
		require.NoError(t, err, text)
		require.Equal(t, want, s.Match(propertiesOf([]string{"a=3"})), text)
	}
}

// Proves that no text makes the parser panic or hang, and that what it takes can be matched.
func FuzzSQL(f *testing.F) {
	for _, s := range []string{"a > 5 AND b IN ('x', 'y')", "a BETWEEN -1 AND 5.5E3 /* c */ OR NOT c IS NULL", "--5 = 5 -- c", "a NOT CONTAINS 'it''s'"} {
		f.Add(s, "5")
	}
	f.Fuzz(func(_ *testing.T, text, property string) {
		if s, err := filter.ParseSQL(text); err == nil {
			s.Match(func(string) []byte { return []byte(property) })
			s.Match(func(string) []byte { return nil })
		}
	})
}

func BenchmarkSQL(b *testing.B) {
	p := []byte("120")
	region := []byte("eu")
	lookup := func(name string) []byte {
		if name == "amount" {
			return p
		}
		return region
	}
	for name, text := range map[string]string{"one": "amount > 100", "two": "amount > 100 AND region IN ('eu','us')"} {
		s, err := filter.ParseSQL(text)
		require.NoError(b, err)
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if !s.Match(lookup) {
					b.Fatal("no match")
				}
			}
		})
	}
}
