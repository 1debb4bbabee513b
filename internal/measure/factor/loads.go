package factor

import "slices"

// Load is a level of --load: a name for levels of other factors.
type Load struct {
	Name   string
	Help   string
	levels Levels // in the form that results have
	// is recognises a cell of the load whose other levels flags may have replaced; nil: it has all levels.
	is func(level func(name string) string) bool
	// AnyProducers lets flags replace its producers and their window, which define the other loads.
	AnyProducers bool
}

// Loads bring out the differences between systems: some are made for synchronous producers, others for pipelines.
// A cell has the last one that fits it.
var Loads = []Load{
	{Name: "waiting", Help: "64 synchronous producers", levels: Levels{"producers": "64", "window": "1"}},
	{Name: "streaming", Help: "4 connections with 256 messages in flight each", levels: streaming},
	{
		Name: "end-to-end", Help: "the same at 10000 msg/s, with 2 consumers",
		levels: Levels{"producers": "4", "window": "256", "consumers": "2", "rate": "10000"},
		is: func(level func(string) string) bool {
			return streaming.fit(level) && level("consumers") != "0" && level("rate") != "" && level("rate") != "max"
		},
	},
	{
		Name: "catch-up", Help: "the same, with a backlog of 1GiB on disk",
		levels: Levels{"producers": "4", "window": "256", "consumers": "2", "rate": "10000", "backlog": "1GiB", "cache": "dropped"},
		is:     func(level func(string) string) bool { return streaming.fit(level) && level("cache") != "" },
	},
	{
		Name: "neighbour", Help: "a low-rate producer at 1000 msg/s beside 4 connections with 1024 in flight each",
		levels:       Levels{"producers": "4", "window": "1024", "rate": "max", "neighbour": "1000"},
		is:           func(level func(string) string) bool { return level("neighbour") != "" },
		AnyProducers: true,
	},
}

var streaming = Levels{"producers": "4", "window": "256"}

// LoadNamed returns the load with that name, or the zero value.
func LoadNamed(name string) Load {
	if i := slices.Index(loadNames(), name); i >= 0 {
		return Loads[i]
	}
	return Load{}
}

func loadNames() (names []string) {
	for _, l := range Loads {
		names = append(names, l.Name)
	}
	return names
}

// fit reports whether a cell has all of the levels.
func (l Levels) fit(level func(string) string) bool {
	for name, want := range l {
		if level(name) != want {
			return false
		}
	}
	return true
}

// applyLoad leaves the levels of earlier flags alone. Later ones replace those of the load.
func applyLoad(c Levels, name string, given Given) {
	load := LoadNamed(name)
	for name, level := range load.levels {
		defines := !load.AnyProducers && (name == "producers" || name == "window")
		if defines || c[name] == "" || !given(name) {
			c[name] = level
		}
	}
}

// loadOf returns the named load that a cell has, or "".
func loadOf(level func(string) string) string {
	for _, l := range slices.Backward(Loads) {
		if l.levels.fit(level) || l.is != nil && l.is(level) {
			return l.Name
		}
	}
	return ""
}
