package report

import (
	"cmp"
	"fmt"
	"maps"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

const logsLegend = "Each log is loaded inside its own process.\n" +
	"**also builds** is its work beside the log, and **after a kill** counts acknowledged messages after a SIGKILL under load."

// builds names what an embedded log maintains beside the log.
func (v *cellView) builds() string {
	switch t := v.target(); {
	case t != nil:
		return cmp.Or(t.Builds, "?")
	case v.Cell.Extra["path"] == "log":
		return "nothing"
	case v.Cell.Extra[factor.OfKey("messageIndexEnable").Name] == "false":
		return "queues"
	}
	return "queues, key index"
}

// afterKill returns the loss at the worst kill of a cell. A resumed run may have several.
func (v *cellView) afterKill() string {
	text := "not tested"
	most := int64(-1)
	for _, p := range v.Runs.Measurements {
		if k := p.AfterKill; k != nil && k.Acked > 0 && k.Lost+k.Unread > most {
			most = k.Lost + k.Unread
			text = fmt.Sprintf("lost %d of %s", most, results.FormatCount(float64(k.Acked)))
		}
	}
	return text
}

// targetSettings returns the settings of another system, with the flags of its JVM.
func targetSettings(t *results.Target) map[string]string {
	all := map[string]string{}
	maps.Copy(all, t.Config)
	if t.JVM != "" {
		all["JVM"] = t.JVM
	}
	return all
}
