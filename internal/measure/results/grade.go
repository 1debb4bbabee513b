package results

import (
	"fmt"
	"slices"
	"strings"
)

// Grade rates how far a result can be trusted.
type Grade string

// Grades, the best first.
const (
	// GradeClean means that every check that this host allows has passed.
	GradeClean Grade = "clean"
	// GradeDisturbed means that something else used the machine, or that the load came late. The number counts; the
	// spread over repetitions shows how far to trust it.
	GradeDisturbed Grade = "disturbed"
	// GradeNotSustained means that the target did not take the offered load, answered nothing, or let the backlog of its
	// consumers grow. Its rate is valid, but its latencies are not: they grow with the length of the test. It takes part in no comparison.
	GradeNotSustained Grade = "not sustained"
	// GradeBroken means that the number is false: messages were lost or damaged, sends failed, promised flushes did not
	// happen, the disk was full, or less than half of the requested time was measured. It takes part in no comparison.
	GradeBroken Grade = "broken"
)

// gradeOf is the grade that follows from gates.
func gradeOf(gates []Gate) Grade {
	grade := GradeClean
	for _, g := range gates {
		switch {
		case g.Status != GateFailed:
		case g.Breaks:
			return GradeBroken
		case g.notSustained():
			grade = GradeNotSustained
		case grade == GradeClean:
			grade = GradeDisturbed
		}
	}
	return grade
}

// GateNames lists the gates by the names that [Run.Strict] takes.
func GateNames() []string {
	names := make([]string, len(gateTitles))
	for i, t := range gateTitles {
		names[i] = slug(t.name)
	}
	return names
}

// slug spells a name as flags take it: "foreign CPU" becomes foreign-cpu.
func slug(name string) string {
	words := strings.FieldsFunc(strings.ToLower(name), func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9')
	})
	return strings.Join(words, "-")
}

// Strict makes the named gates, or all of them, count as broken where they failed: for CI on a machine that is meant
// to be quiet. An unknown name is an error that lists the known ones.
func (r *Run) Strict(gates ...string) error {
	for _, name := range gates {
		if !slices.Contains(GateNames(), slug(name)) {
			return fmt.Errorf("gate %q is unknown: use some of %s", name, strings.Join(GateNames(), ", "))
		}
	}

	for _, res := range r.Measurements {
		for i := range res.Gates {
			g := &res.Gates[i]
			named := func(n string) bool {
				return slug(n) == slug(g.Name)
			}
			g.Breaks = g.Breaks || len(gates) == 0 || slices.ContainsFunc(gates, named)
		}
		res.grade()
	}
	return nil
}

// grade sets Grade and Valid from the gates. Call it after any change to them.
func (r *Result) grade() {
	r.Grade = gradeOf(r.Gates)
	r.Valid = r.Grade != GradeBroken
}

// gateTitles lists the gates in the order of reports, each with a title that describes what it checks.
var gateTitles = []struct{ name, title string }{
	{nameVerify, "messages read back"},
	{nameErrors, "failed sends"},
	{nameEarlyAcks, "acks before the promised flush"},
	{nameSustained, "load taken"},
	{nameBacklog, "consumers keep up"},
	{nameUpload, "the upload keeps up"},
	{nameKill, "messages read back after a kill"},
	{nameFault, "messages read back after the fault"},
	{nameFlushes, "flushes at the device"},
	{nameCopies, "copies of acknowledged messages"},
	{nameSetting, "durability that the target reports"},
	{nameNodeSyncs, "syncs that the nodes counted"},
	{nameMeasured, "time measured"},
	{nameForeignCPU, "CPU of other processes"},
	{nameStealTime, "CPU taken by the hypervisor"},
	{nameForeignIO, "disk writes of other processes"},
	{namePacing, "late sends"},
	{nameGenerator, "CPU of the load generator"},
	{nameDeviceBytes, "disk bytes for each log byte"},
	{nameFreeDisk, "free disk space"},
	{nameFrequency, "change of the CPU's frequency"},
	{nameSwap, "swapping"},
	{nameClock, "steps of the clock"},
	{nameRange, "samples outside the histogram"},
}

// Slug is the gate's name as [Run.Strict] takes it.
func (g Gate) Slug() string {
	return slug(g.Name)
}

// Title names in words what a gate checks.
func (g Gate) Title() string {
	for _, t := range gateTitles {
		if t.name == g.Name {
			return t.title
		}
	}
	return g.Name
}
