package performance

import (
	"embed"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/template"
	"time"

	"rmq/internal/measure/report"
	"rmq/internal/measure/results"
)

// The files that belong to the page, relative to its directory.
const (
	TablesFile     = "reference/measurements.md"
	ChartFile      = "topics.svg"
	DurabilityFile = "durability.svg"
	ArchiveFile    = "report" + results.ArchiveSuffix
)

//go:embed *.tmpl
var templates embed.FS

// Page writes the performance page.
func (r *Report) Page(w io.Writer) error { return r.fill(w, "page.tmpl") }

// Tables writes [TablesFile].
func (r *Report) Tables(w io.Writer) error { return r.fill(w, "tables.tmpl") }

// Chart writes [ChartFile].
func (r *Report) Chart(w io.Writer) error { return report.RateLines(w, "topics", r.topics.Lines) }

// Durability returns the function that writes [DurabilityFile], or nil if that step was not measured.
func (r *Report) Durability() func(io.Writer) error {
	if r.runs[durability] == nil {
		return nil
	}
	return r.runs[durability].Durability
}

func (r *Report) fill(w io.Writer, name string) error {
	t, err := template.New(name).Funcs(template.FuncMap{
		"usual":    r.usual,
		"origin":   func(step string) origin { return r.origins[step] },
		"other":    r.otherOrigin,
		"day":      func(t time.Time) string { return t.UTC().Format(time.DateOnly) },
		"machine":  machineOf,
		"has":      func(step string) bool { return slices.Contains(r.steps, step) },
		"output":   r.output,
		"rounds":   r.rounds,
		"command":  r.command,
		"table":    rows.under,
		"stepRows": r.stepRows,

		"modeRows":   r.modeRows,
		"writeRows":  r.writeRows,
		"readRows":   r.readRows,
		"logRows":    r.logRows,
		"manyTopics": r.manyTopics,

		"headlineRows": r.headlineRows,
		"repeatRows":   r.repeatRows,
		"contests":     r.contests,
		"memory":       r.memory,

		"failoverRows":   r.failoverRows,
		"loadedFailover": r.loadedFailover,
		"cutRows":        r.cutRows,
		"cutLoad":        r.cutLoad,
		"writeBack":      r.writeBack,
	}).ParseFS(templates, name)
	if err != nil {
		return err
	}
	return t.Execute(w, nil)
}

func counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func machineOf(env *results.Env) string {
	if env == nil {
		return "one machine"
	}
	kind := "machine"
	if strings.Contains(env.Host.Virtualisation, "virtual machine") {
		kind = "virtual machine"
	}
	return fmt.Sprintf("a %s with %s (%s) and one disk (%s)", kind, counted(env.Host.CPUs, "core"), env.Host.CPUModel, env.Disk.FSType)
}

// otherOrigin returns a line for each of some steps that is not of the usual build and machine.
func (r *Report) otherOrigin(steps ...string) (text string) {
	for _, step := range steps {
		if o, ok := r.origins[step]; ok && o.differs(r.usual()) != "" {
			text += fmt.Sprintf("\nThe step `%s` differs: %s.", step, o.differs(r.usual()))
		}
	}
	return text
}

// rounds describes the rounds of the cells of a step: "4 to 9 rounds of 2 s".
func (r *Report) rounds(step string) string {
	var counts []int
	for _, c := range r.all(step, nil) {
		counts = append(counts, c.Reps)
	}
	if len(counts) == 0 {
		return "no rounds"
	}
	text := fmt.Sprintf("%s of %g s", counted(slices.Max(counts), "round"), r.runs[step].Run().Manifest.DurS)
	if least := slices.Min(counts); least < slices.Max(counts) {
		return fmt.Sprintf("%d to %s", least, text)
	}
	return text
}

// command returns the command of a step for a shell, with a line for each --also.
func (r *Report) command(step string) string {
	words := slices.DeleteFunc(slices.Clone(r.origins[step].command), func(word string) bool {
		return word == "--resume" || strings.HasPrefix(word, "--out=")
	})
	for i, word := range words {
		if flags, ok := strings.CutPrefix(word, "--also="); ok {
			words[i] = "\\\n  --also='" + flags + "'"
		}
	}
	return strings.Join(words, " ")
}

// output returns the text that the command of a step has printed.
func (r *Report) output(step string) (string, error) {
	if r.runs[step] == nil {
		return notMeasured, nil
	}
	var b strings.Builder
	err := r.runs[step].Text(&b)
	return strings.Trim(b.String(), "\n"), err
}

// stepRows lists the steps that have rounds or trials, with their builds.
func (r *Report) stepRows() (t rows) {
	for _, step := range r.steps {
		o := r.origins[step]
		length := none
		if r.runs[step] != nil {
			length = r.rounds(step)
		}
		t.add("`"+step+"`", length, o.Version, o.Started.UTC().Format(time.DateOnly))
	}
	return t
}
