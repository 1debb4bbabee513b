package resultdir

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"
	"strconv"

	"rmq/cmd/rmqbench/internal/outage"
	"rmq/internal/measure/results"
)

// RowDir returns the directory of the run behind a row of powercut.json or outages.json.
func RowDir(dir string, c results.Cell) string {
	return filepath.Join(dir, "runs", c.ID())
}

// CutRate returns the default load of powercut: 10 MiB/s, or a fast system would fill its drive before the cut.
func CutRate(sizeBytes int) string {
	return strconv.Itoa(max(1, 10<<20/max(sizeBytes, 1<<10)))
}

// row has the trials of one cell.
type row struct {
	cell   results.Cell
	class  results.Class
	target *results.Target // nil if the file names none
	absent string
	trials []results.Fault
}

// withFault completes a cell of a file that predates some factors.
func withFault(c results.Cell, kind string) results.Cell {
	if c.Write == "" {
		c.Write = "pwrite"
		c.Arrival = "uniform"
		c.Keys = "uniform"
		c.Entropy = 1
	}
	return c.With(map[string]string{results.FactorFault: kind})
}

// runsOf returns the run behind each row. A row without one, as in an archive, becomes a run that has only its faults.
func runsOf(dir string, m results.Manifest, rows []row) (runs []*results.Run, _ error) {
	m.RunID = cmp.Or(m.RunID, m.Started.UTC().Format("20060102T150405Z"))
	for _, r := range rows {
		own, err := readRun(RowDir(dir, r.cell))
		switch {
		case err != nil && !errors.Is(err, results.ErrNoRun):
			return nil, err
		case err == nil && own[0].Manifest.Complete && own[0].Manifest.Reps == len(r.trials):
			runs = append(runs, own...)
		default:
			runs = append(runs, r.run(dir, m))
		}
	}
	return runs, nil
}

func (r row) run(dir string, m results.Manifest) *results.Run {
	if r.absent != "" {
		m.Absent = []results.Absent{{Cell: r.cell, Why: r.absent}}
	}
	rounds := &results.CellRuns{Cell: r.cell}
	for block, fault := range r.trials {
		fault.Kind = r.cell.Fault()
		part := &results.Result{
			Part:    results.PartOpen,
			Started: m.Started,
			Class:   r.class,
			Target:  r.target,
			Fault:   &fault,
			Grade:   results.GradeClean,
			Valid:   true,
		}
		rounds.Reps = append(rounds.Reps, &results.Rep{RunID: m.RunID, Cell: r.cell, Block: block, Open: part})
	}
	return &results.Run{Dir: dir, Manifest: &m, Cells: []*results.CellRuns{rounds}}
}

func readPowerCuts(dir string) ([]*results.Run, error) {
	p, err := results.ReadPowerCuts(dir)
	if err != nil {
		return nil, err
	}
	var rows []row
	for _, c := range p.Systems {
		r := row{cell: withFault(c.Cell, results.FaultPowerCut), class: c.Class, target: &c.Target, absent: c.Absent}
		r.cell.Rate = cmp.Or(r.cell.Rate, CutRate(r.cell.SizeBytes))
		for _, t := range c.Trials {
			fault := results.Fault{Acked: int64(t.Acked), Duplicated: int64(t.Twice), Why: t.Why}
			if t.BackS > 0 {
				fault.OutageS = &t.BackS
			}
			if t.BackS > 0 && t.Why == "" {
				fault.Lost = int64(t.Missing)
				fault.LostS = t.LostS
			} else {
				fault.Unread = int64(t.Missing)
			}
			r.trials = append(r.trials, fault)
		}
		rows = append(rows, r)
	}
	m := results.Manifest{Version: p.Version, Command: p.Command, Started: p.Started, Seed: p.Seed, Complete: true}
	m.DurS = p.LoadS
	m.WarmupS = p.SettleS
	return runsOf(dir, m, rows)
}

func readOutages(dir string) ([]*results.Run, error) {
	o, err := outage.Read(dir)
	if err != nil {
		return nil, err
	}
	var rows []row
	for _, s := range o.Systems {
		r := row{cell: withFault(o.CellOf(s), results.FaultKill), target: &s.Target, absent: s.Absent}
		r.class, _ = results.DurabilityClass(r.cell, "", false)
		for _, us := range s.NextUS {
			r.trials = append(r.trials, results.Fault{OutageS: new(us / 1e6)})
		}
		if len(r.trials) > 0 {
			r.trials[0].Acked = int64(s.Acked)
			r.trials[0].Lost = int64(s.Lost)
		}
		rows = append(rows, r)
	}
	m := results.Manifest{Version: o.Version, Command: o.Command, Started: o.Started, Complete: true}
	m.Notes = []string{outage.File + " has only the sums of acknowledged and lost messages: the first round has them all"}
	return runsOf(dir, m, rows)
}

// readFailover makes a cell of each event and client.
func readFailover(dir string) ([]*results.Run, error) {
	f, env, err := results.ReadFailover(dir)
	if err != nil {
		return nil, err
	}
	var rows []row
	add := func(event, client string, fault results.Fault) {
		cell := withFault(f.Cell(), event).With(map[string]string{"client": client})
		i := slices.IndexFunc(rows, func(r row) bool { return r.cell.ID() == cell.ID() })
		if i < 0 {
			i = len(rows)
			rows = append(rows, row{cell: cell, class: f.Class})
		}
		rows[i].trials = append(rows[i].trials, fault)
	}

	// A void trial measured no times, but its losses count.
	lostElsewhere := f.LostBetween
	for _, t := range f.Trials {
		for _, c := range t.Clients {
			if t.Void != "" {
				lostElsewhere += c.Lost
				continue
			}
			fault := results.Fault{Acked: c.Acked, Lost: c.Lost, Duplicated: c.Duplicated}
			if c.NextAckMS != nil {
				fault.OutageS = new(*c.NextAckMS / 1e3)
			}
			if !t.Audited {
				fault.Unread = c.Acked
			}
			add(t.Event, c.Client, fault)
		}
	}
	if lostElsewhere > 0 {
		add("between-trials", "all", results.Fault{Lost: lostElsewhere, OutageS: new(0.0)})
	}

	runs, err := runsOf(dir, results.Manifest{
		RunID:    f.RunID,
		Label:    f.Label,
		Version:  f.Version,
		Command:  f.Command,
		Started:  f.Started,
		Ended:    f.Ended,
		Complete: f.Complete,
		Reason:   f.Reason,
		Seed:     f.Seed,
	}, rows)
	if len(runs) > 0 {
		runs[0].Env = env
	}
	return runs, err
}
