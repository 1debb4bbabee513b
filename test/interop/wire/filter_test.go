//go:build interop

package wire

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"rmq/internal/wire/filter"
)

var seed = flag.Uint64("seed", 0, "of the random expressions; 0: the time")

// expressions makes SQL92 expressions, most of which are right, and properties for them.
type expressions struct{ *rand.Rand }

func (r expressions) one(of ...string) string { return of[r.IntN(len(of))] }

func (r expressions) name() string { return r.one("a", "b", "c", "d", "A", "_x", "$y", "TAGS") }

// odd are values at the edges of Java's numbers, and what looks like a number.
var odd = []string{
	"5", "-5", "0", "7", "10", "2147483647", "2147483648", "-2147483648", "9223372036854775807", "9223372036854775808", "-0", "-0.0", "5.0", "05", "+5", " 5", "5 ", "5f", "5L",
	"0x10", "0x1p3", "1e3", "1E-400", "1e400", "NaN", "Infinity", "-Infinity", "inf", "x", "xy", "", "'", "true", "TRUE", "false", "null", "5_0", ".5", "5.", "+", "٥", "ä",
}

func (r expressions) value() string {
	switch r.IntN(8) {
	case 0, 1, 2:
		return r.name()
	case 3:
		return r.one("TRUE", "FALSE", "NULL", "true")
	case 4:
		return r.one("'x'", "'5'", "''", "'it''s'", "'xy'", "'true'", "'ä'")
	case 5:
		return r.one("+", "-", "- -") + r.value()
	}
	if r.IntN(20) == 0 {
		return r.one("0.0", "0L", "9223372036854775808", "1e400", "007") // which Apache refuses
	}
	return r.one("5", "0", "7", "10", "5L", "2147483647", "2147483648", "9223372036854775807", "5.0", "5.", ".5", "1e3", "5E-1", "4.9e-324", "3000000000")
}

func (r expressions) text() string { return r.one("'x'", "'y'", "''", "'5'", "'it''s'", "5", "a") }

func (r expressions) condition(depth int) string {
	not := r.one("", "", "NOT ", "not ")
	switch n := r.IntN(12); {
	case depth > 0 && n < 4:
		return r.condition(depth-1) + r.one(" AND ", " OR ", " and ", " or ", " = ", " <> ") + r.condition(depth-1)
	case depth > 0 && n == 4:
		return "NOT " + r.condition(depth-1)
	case depth > 0 && n == 5:
		return "(" + r.condition(depth-1) + ")"
	case n == 6:
		return r.value() + " IS " + not + "NULL"
	case n == 7:
		return r.value() + " " + not + "BETWEEN " + r.value() + " AND " + r.value()
	case n == 8:
		return r.name() + " " + not + "IN (" + r.text() + ", " + r.text() + ")"
	case n == 9:
		return r.value() + " " + not + r.one("CONTAINS ", "STARTSWITH ", "ENDSWITH ", "contains ") + r.text()
	case n == 10:
		return r.value()
	}
	return r.value() + r.one("=", " = ", " <> ", "<", " <= ", " > ", ">=", " /* c */ = ") + r.value()
}

// row is an expression with properties, as sql.Main reads it.
func (r expressions) row() string {
	row := r.condition(r.IntN(4))
	for _, name := range []string{"a", "b", "c", "d", "A", "_x", "$y", "TAGS"} {
		if r.IntN(3) > 0 && strings.Contains(row, name) {
			row += "\t" + name + "=" + odd[r.IntN(len(odd))]
		}
	}
	return row
}

// verdicts asks the filter of Apache's broker about rows.
func verdicts(t *testing.T, rows []string) []string {
	t.Helper()
	cmd := server54.java(t, "192m", nil, "sql.Main")
	cmd.Stdin = strings.NewReader(strings.Join(rows, "\n") + "\n")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(t, err, stderr.String())
	all := strings.Fields(string(out))
	require.Len(t, all, len(rows))
	return all
}

// verdict is what we say.
func verdict(row string) (string, error) {
	f := strings.Split(row, "\t")
	s, err := filter.ParseSQL(f[0])
	if err != nil {
		return "E", err
	}
	props := map[string][]byte{}
	for _, kv := range f[1:] {
		if name, v, ok := strings.Cut(kv, "="); ok {
			props[name] = append([]byte{}, v...)
		}
	}
	if s.Match(func(name string) []byte { return props[name] }) {
		return "T", nil
	}
	return "F", nil
}

const filterTable = "../../../internal/wire/filter/testdata/sql92.txt"

// TestFilterAsApache proves that SQL92 expressions mean what they mean to Apache's broker: those of the table of the package filter,
// whose verdicts -regenerate writes again, and random ones.
func TestFilterAsApache(t *testing.T) {
	beside(t)
	text, err := os.ReadFile(filterTable)
	require.NoError(t, err)
	var head, table []string
	for line := range strings.SplitSeq(strings.TrimSuffix(string(text), "\n"), "\n") {
		if strings.HasPrefix(line, "#") {
			head = append(head, line)
			continue
		}
		_, row, _ := strings.Cut(line, "\t")
		table = append(table, row)
	}
	s := *seed
	if s == 0 {
		s = uint64(time.Now().UnixNano())
	}
	t.Logf("-seed %d", s)
	r := expressions{rand.New(rand.NewPCG(s, 1))}
	rows, n := table, 50_000
	if short() {
		n = 2000
	}
	for range n {
		rows = append(rows, r.row())
	}
	said := verdicts(t, rows)
	var out []string
	for i, row := range table {
		out = append(out, said[i]+"\t"+row)
	}
	now := strings.Join(append(head, out...), "\n") + "\n"
	if *regenerate {
		require.NoError(t, os.WriteFile(filterTable, []byte(now), 0o644))
	} else {
		require.Equal(t, string(text), now, "the table is not what Apache says")
	}
	count, wrong := map[string]int{}, 0
	for i, row := range rows {
		ours, err := verdict(row)
		if ours == "E" && said[i] != "E" && (strings.Contains(err.Error(), "expected AND, OR or the end") || strings.Contains(err.Error(), "does not begin with 0")) {
			count["more"]++ // Apache passes over what follows a whole expression: of a > 007 it takes a > 0
			continue
		}
		count[said[i]]++
		if ours != said[i] {
			if wrong++; wrong <= 20 {
				t.Error(fmt.Sprintf("Apache says %s, we say %s: %q %v", said[i], ours, row, err))
			}
		}
	}
	t.Logf("%d rows: %v, %d differ", len(rows), count, wrong)
}
