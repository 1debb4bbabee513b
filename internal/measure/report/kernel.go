package report

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"rmq/internal/measure/results"
)

// linuxDefaults has the kernel's own values, since Linux 5.4, of the settings that env.json records.
var linuxDefaults = map[string]string{
	"vm.dirty_background_bytes":    "0",
	"vm.dirty_background_ratio":    "10",
	"vm.dirty_bytes":               "0",
	"vm.dirty_ratio":               "20",
	"vm.dirty_expire_centisecs":    "3000",
	"vm.dirty_writeback_centisecs": "500",
	"vm.swappiness":                "60",
	"vm.overcommit_memory":         "0",
	"vm.max_map_count":             "65530",
	"net.core.somaxconn":           "4096",
}

// kernelNote names the settings of a machine that differ from linuxDefaults; "" if none does.
func kernelNote(sysctl map[string]string) string {
	var changed []string
	for _, name := range slices.Sorted(maps.Keys(linuxDefaults)) {
		if v := sysctl[name]; v != "" && v != linuxDefaults[name] {
			changed = append(changed, fmt.Sprintf("%s=%s (default %s)", name, v, linuxDefaults[name]))
		}
	}
	if len(changed) == 0 {
		return ""
	}
	return "kernel settings that differ from Linux's defaults: " + strings.Join(changed, ", ")
}

// kernelNotes has the kernelNote of each machine of the run.
func (r *Renderer) kernelNotes() (notes []string) {
	machines := r.run.Manifest.Machines
	if len(machines) == 0 && r.run.Env != nil {
		machines = []results.Machine{{Env: *r.run.Env}}
	}
	for _, m := range machines {
		switch note := kernelNote(m.Env.Host.Sysctl); {
		case note == "":
		case m.Name == "":
			notes = append(notes, note)
		default:
			notes = append(notes, "on "+m.Name+", "+note)
		}
	}
	return notes
}
