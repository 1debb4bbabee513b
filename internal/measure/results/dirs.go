package results

// FactorDir is the directory of a cell's stores, in Cell.Extra if a run has several.
const FactorDir = "dir"

// DataDir is a further directory of a run. env.json and probe.json describe the first.
type DataDir struct {
	Level string `json:"level"` // of FactorDir
	Disk  Disk   `json:"disk"`
	Probe *Probe `json:"probe,omitempty"`
}

// Judge is [Result.Judge] with the disk and the limits that apply to the cell.
func (r *Run) Judge(c Cell, result *Result) {
	env, probe := r.Env, r.Probe
	for _, d := range r.Manifest.Dirs {
		if d.Level == c.Extra[FactorDir] && env != nil {
			env = new(*env)
			env.Disk = d.Disk
			probe = d.Probe
		}
	}
	if c.Masters() > 1 || c.Extra["sync_delay"] != "" {
		probe = nil // its limits are those of one log on the real disk
	}
	result.Judge(c, env, probe)
}
