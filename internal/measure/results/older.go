package results

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/nextack"
	"rmq/replication/modes"
)

// Up to 1.0, rmqbench failover and powercut wrote files of their own. They are read as runs.
const (
	failoverFile = "failover.json"
	outagesFile  = "outages.json"
	powerCutFile = "powercut.json"
)

// FactorClient is the kind of client of a cell from failover.json.
const FactorClient = "client"

// row has the trials of one cell.
type row struct {
	cell   Cell
	class  Class
	target *Target // nil if the file names none
	absent string
	perS   float64 // the load, if the cell has only a share
	trials []Fault
}

// withFault completes a cell of a file that predates some factors.
func withFault(c Cell, kind string) Cell {
	if c.Write == "" {
		c.Write = "pwrite"
		c.Arrival = "uniform"
		c.Keys = "uniform"
		c.Entropy = 1
	}
	return c.With(map[string]string{FactorFault: kind})
}

// runsOf returns the run behind each row. A row without one, as in an archive, becomes a run that has only its faults.
func runsOf(dir string, m Manifest, env *Env, rows []row) (runs []*Run, _ error) {
	m.RunID = cmp.Or(m.RunID, m.Started.UTC().Format("20060102T150405Z"))
	for _, r := range rows {
		run, err := ReadRun(filepath.Join(dir, RunsDir, r.cell.ID()))
		switch {
		case err != nil && !errors.Is(err, ErrNoRun):
			return nil, err
		case err == nil && run.Manifest.Complete && run.Manifest.Reps == len(r.trials):
			run.Manifest.Tool = m.Tool
		default:
			run = r.run(dir, m)
			run.Env = env
		}
		runs = append(runs, run)
	}
	return runs, nil
}

func (r row) run(dir string, m Manifest) *Run {
	if r.absent != "" {
		m.Absent = []Absent{{Cell: r.cell, Why: r.absent}}
	}
	rounds := &CellRuns{Cell: r.cell}
	for block, fault := range r.trials {
		fault.Kind = r.cell.Fault()
		part := &Result{Part: PartOpen, Started: m.Started, Class: r.class, Target: r.target, Fault: &fault, Grade: GradeClean, Valid: true}
		part.Throughput.OfferedPerS = r.perS
		rounds.Reps = append(rounds.Reps, &Rep{RunID: m.RunID, Cell: r.cell, Block: block, Open: part})
	}
	return &Run{Dir: dir, Manifest: &m, Cells: []*CellRuns{rounds}}
}

// olderCuts is powercut.json. Its head has the names of a manifest.
type olderCuts struct {
	Manifest
	LoadS   float64           `json:"load_s"`
	SettleS float64           `json:"settle_s"`
	Sysctl  map[string]string `json:"sysctl"`
	Added   [][]string        `json:"added"`
	Systems []struct {
		Cell   Cell   `json:"cell"`
		Class  Class  `json:"durability_class"`
		Target Target `json:"target"`
		Absent string `json:"absent"`
		Trials []struct {
			Acked   int64   `json:"acked"`
			Missing int64   `json:"missing"`
			Twice   int64   `json:"twice"`
			LostS   float64 `json:"lost_s"`
			BackS   float64 `json:"back_s"` // 0: it did not come back
			Why     string  `json:"why"`
		} `json:"trials"`
	} `json:"systems"`
}

func readPowerCuts(dir string) ([]*Run, error) {
	p, err := readMain[olderCuts](dir, powerCutFile, "power cuts (JSON)")
	if err != nil {
		return nil, err
	}
	var rows []row
	for _, c := range p.Systems {
		r := row{cell: withFault(c.Cell, FaultPowerCut), class: c.Class, target: &c.Target, absent: c.Absent}
		r.cell.Rate = cmp.Or(r.cell.Rate, CutRate(r.cell.SizeBytes))
		for _, t := range c.Trials {
			fault := Fault{Acked: t.Acked, Duplicated: t.Twice, Why: t.Why}
			if t.BackS > 0 {
				fault.OutageS = &t.BackS
			}
			if t.BackS > 0 && t.Why == "" {
				fault.Lost = t.Missing
				fault.LostS = t.LostS
			} else {
				fault.Unread = t.Missing
			}
			r.trials = append(r.trials, fault)
		}
		rows = append(rows, r)
	}

	m := p.Manifest
	m.Tool = ToolPowerCut
	m.Complete = true
	m.DurS = p.LoadS
	m.WarmupS = p.SettleS
	for _, command := range p.Added {
		m.Notes = append(m.Notes, "added: "+strings.Join(command, " "))
	}
	env := &Env{}
	env.Host.Sysctl = p.Sysctl
	runs, err := runsOf(dir, m, env, rows)
	if err != nil {
		return nil, err
	}
	return withAdded(dir, runs)
}

// olderOutages is outages.json.
type olderOutages struct {
	Manifest
	Systems []struct {
		Driver string    `json:"driver"`
		Cell   Cell      `json:"cell"` // the first releases have the factors only in the command
		Target Target    `json:"target"`
		NextUS []float64 `json:"next_ack_us"`
		Acked  int64     `json:"acked"`
		Lost   int64     `json:"lost"`
		Absent string    `json:"absent"`
	} `json:"systems"`
}

func readOutages(dir string) ([]*Run, error) {
	o, err := readMain[olderOutages](dir, outagesFile, "failover trials (JSON)")
	if err != nil {
		return nil, err
	}
	var rows []row
	for _, s := range o.Systems {
		if s.Cell.Driver == "" {
			s.Cell = cellOfCommand(s.Driver, o.Command)
		}
		r := row{cell: withFault(s.Cell, FaultKill), target: &s.Target, absent: s.Absent}
		r.class, _ = DurabilityClass(r.cell, "", false)
		r.perS, _ = strconv.ParseFloat(r.cell.Rate, 64) // 0 for a trace
		for _, us := range s.NextUS {
			r.trials = append(r.trials, Fault{OutageS: new(us / 1e6)})
		}
		if len(r.trials) > 0 {
			r.trials[0].Acked = s.Acked
			r.trials[0].Lost = s.Lost
		}
		rows = append(rows, r)
	}
	m := o.Manifest
	m.Tool = ToolFailover
	m.Complete = true
	m.Notes = []string{outagesFile + " has only the sums of acknowledged and lost messages: the first round has them all"}
	return runsOf(dir, m, nil, rows)
}

func cellOfCommand(driver string, command []string) Cell {
	c := Cell{Driver: driver, Repl: modes.Raft, Topics: 1, Queues: 1, Producers: 1, Window: 1, Rate: "100"}
	fl := pflag.NewFlagSet("", pflag.ContinueOnError)
	fl.ParseErrorsAllowlist.UnknownFlags = true
	fl.StringVar(&c.Flush, "flush", "async", "")
	size := fl.String("size", "1KiB", "")
	_ = fl.Parse(command) // the command has run, so it is valid
	sizeBytes, _ := ParseSize(*size)
	c.SizeBytes = int(sizeBytes)
	return c
}

// olderFailover is failover.json.
type olderFailover struct {
	Manifest
	Flush       string            `json:"flush"`
	Repl        string            `json:"repl"`
	Class       Class             `json:"durability_class"`
	Topics      int               `json:"topics"`
	Queues      int               `json:"queues"`
	SizeBytes   int               `json:"size_bytes"`
	Write       string            `json:"write"`
	Extra       map[string]string `json:"extra"`
	Rate        string            `json:"rate"`
	RatePerS    float64           `json:"rate_per_s"`
	Consumers   int               `json:"consumers"`
	LostBetween int64             `json:"lost_between"`
	GoneBetween int64             `json:"gone_between"`
	Damaged     int64             `json:"damaged"`
	Clients     []struct {
		Name string `json:"name"`
		What string `json:"what"`
	} `json:"clients"`
	Skipped []struct {
		What   string `json:"what"`
		Reason string `json:"reason"`
	} `json:"skipped"`
	Trials []struct {
		Event     string             `json:"event"`
		Void      string             `json:"void"`
		Audited   bool               `json:"audited"`
		Gone      int64              `json:"read_and_gone"`
		Elections *int64             `json:"elections"`
		Clients   []olderClientTrial `json:"clients"`
	} `json:"trials"`
}

type olderClientTrial struct {
	Client     string   `json:"client"`
	NextAckMS  *float64 `json:"next_ack_ms"`
	Acked      int64    `json:"acked"`
	Duplicated int64    `json:"duplicated"`
	Lost       int64    `json:"lost"`
	Latency    *struct {
		FastMS   *float64 `json:"fast_ms"`
		BeforeMS *float64 `json:"before_p50_ms"`
		AfterMS  *float64 `json:"after_p50_ms"`
	} `json:"latency"`
}

func (c olderClientTrial) fault() Fault {
	seconds := func(ms *float64) *float64 {
		if ms == nil {
			return nil
		}
		return new(*ms / 1e3)
	}
	f := Fault{Acked: c.Acked, Lost: c.Lost, Duplicated: c.Duplicated, OutageS: seconds(c.NextAckMS)}
	if l := c.Latency; l != nil {
		f.Latency = &nextack.Latency{FastS: seconds(l.FastMS), BeforeS: seconds(l.BeforeMS), AfterS: seconds(l.AfterMS)}
	}
	return f
}

// readFailover makes a cell of each event and client.
func readFailover(dir string) ([]*Run, error) {
	f, badRun := readMain[olderFailover](dir, failoverFile, "a failover run (JSON)")
	env, badEnv := readOptional[Env](dir, EnvFile, "an environment record (JSON)")
	if err := cmp.Or(badRun, badEnv); err != nil {
		return nil, err
	}
	setting := Cell{
		Driver: factor.Wire, Flush: f.Flush, Repl: f.Repl, Write: cmp.Or(f.Write, "pwrite"), Extra: f.Extra,
		Topics: f.Topics, Queues: f.Queues, SizeBytes: f.SizeBytes, Rate: f.Rate, Consumers: f.Consumers,
	}
	var rows []row
	add := func(event, client string, fault Fault) {
		cell := withFault(setting, event).With(map[string]string{FactorClient: client})
		i := slices.IndexFunc(rows, func(r row) bool { return r.cell.ID() == cell.ID() })
		if i < 0 {
			i = len(rows)
			rows = append(rows, row{cell: cell, class: f.Class, perS: f.RatePerS})
		}
		rows[i].trials = append(rows[i].trials, fault)
	}

	m := f.Manifest
	m.Tool = ToolFailover
	elsewhere := Fault{Lost: f.LostBetween, Corrupted: f.Damaged, OutageS: new(0.0)}
	gone := f.GoneBetween
	for _, t := range f.Trials {
		gone += t.Gone
		for _, c := range t.Clients {
			// A void trial measured no times, but its losses count.
			if t.Void != "" {
				elsewhere.Lost += c.Lost
				m.Notes = appendNew(m.Notes, "a trial is left out: "+t.Void)
				continue
			}
			fault := c.fault()
			fault.Elections = t.Elections
			if !t.Audited {
				fault.Unread = c.Acked
			}
			add(t.Event, c.Client, fault)
		}
	}
	if elsewhere.Lost+elsewhere.Corrupted > 0 {
		add("between-trials", "all", elsewhere)
	}
	if gone > 0 {
		m.Notes = append(m.Notes, fmt.Sprintf("%d messages that consumers had read were never acknowledged, and are gone", gone))
	}
	for _, c := range f.Clients {
		m.Notes = append(m.Notes, c.Name+": "+c.What)
	}
	for _, s := range f.Skipped {
		m.Notes = append(m.Notes, "skipped: "+s.What+": "+s.Reason)
	}
	return runsOf(dir, m, env, rows)
}
