package archtest

import (
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"rmq/internal/measure/factor"
)

var toolkit = regexp.MustCompile(`^(bench|results|cmd/rmqbench|internal/(bench|measure/(factor|page|report|results)))/`)

// namesSystems are the files that are about particular systems. A new system needs a line only in the first.
var namesSystems = regexp.MustCompile("^(" + strings.Join([]string{
	"internal/measure/factor/systems.go",
	"cmd/rmqbench/internal/logs/logs.go", // the drivers of the embedded logs
	"internal/bench/sweep/topics.go",     // the systems that this sweep measures
}, "|") + ")$")

// Proves that the toolkit takes the properties of a system from its row. A comparison of names would miss a new one.
func TestSystemsComeFromTable(t *testing.T) {
	names := append(factor.Trait(0).Drivers(), factor.ExecPrefix)
	literal := regexp.MustCompile(`"(` + strings.Join(names, "|") + `)"`)
	require.Regexp(t, literal, `if c.Driver == "kafka" {`)
	for _, file := range programs(t) {
		if !toolkit.MatchString(file) || namesSystems.MatchString(file) {
			continue
		}
		dir := strings.TrimPrefix(path.Dir(file), "internal/")
		text, err := os.ReadFile(path.Join(root, file))
		require.NoError(t, err)
		for line := range strings.Lines(string(text)) {
			code, _, _ := strings.Cut(line, "// ")
			for _, name := range literal.FindAllStringSubmatch(code, -1) {
				if !strings.HasPrefix("bench/driver/"+name[1], dir) || dir == "bench" {
					t.Errorf("%s names %s: use a trait or a constant of internal/measure/factor/systems.go", file, name[0])
				}
			}
		}
	}
}
