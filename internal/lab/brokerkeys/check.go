package brokerkeys

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"rmq/internal/base/config"
	"rmq/internal/broker/core/conf"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// rule restricts the keys that match a pattern.
type rule struct {
	keys string
	fix  string
	has  func(results.Cell) bool // the cells in which they have an effect; nil: the benchmark sets them itself
}

var rules = []rule{
	{keys: `brokerRole|brokerId|replicationMode|enableDLeger.*|dLeger.*|(minI|i)nSyncReplicas|haMasterAddress`, fix: "use --repl"},
	{keys: `storePath.*|storeCheckpoint|abortFile`, fix: "use --dir"},
	{keys: `objectStore(Endpoint|Bucket|AccessKey|SecretKey)|tieredStoreFilePath`, fix: "use --tier"},
	{keys: `fileReservedSize`, fix: "use --retain"},
	{keys: `.*Port|brokerIP.|(bind|http)Address|namesrvAddr|broker(Cluster)?Name`, fix: "start the brokers yourself and use --target"},

	{`flushIntervalCommitLog|flushCommitLog.*`, "use --flush=async", func(c results.Cell) bool { return c.Flush == "async" }},
	{`raft.*|preferredLeaderId|afterTotalPowerLoss`, "use --repl=raft", func(c results.Cell) bool { return c.Mode().HasMembers() }},
	{`ha[A-Z].*|maxHa[A-Z].*`, "use --repl=async or sync", func(c results.Cell) bool { return c.Mode().Replicated() }},
	{`objectStore.*|tiered.*`, "use --tier", func(c results.Cell) bool { return c.Extra[results.FactorTier] != "" }},
	{`messageIndexEnable|maxHashSlotNum|maxIndexNum|mappedFileSizeConsumeQueue`, "leave --path out", func(c results.Cell) bool {
		return c.Extra["path"] == ""
	}},
	{`maxHashSlotNum|maxIndexNum`, "leave the index on", func(c results.Cell) bool {
		return factor.Keys(c.Extra)["messageIndexEnable"] != "false"
	}},
}

// Check rejects a key that is unknown, has an invalid value, would make a cell's other factors untrue, or has an effect
// in none of the cells. ofBuild lists the keys of the brokers under test. They check those themselves that this program lacks.
func Check(key string, cells []results.Cell, ofBuild []string) error {
	if err := checkEffect(key, cells); err != nil {
		return fmt.Errorf("--set %s: %w", key, err)
	}
	for _, c := range cells {
		keys := factor.Keys(c.Extra)
		delete(keys, "preferredLeaderId") // only a member can check it
		maps.DeleteFunc(keys, func(key, _ string) bool {
			own := slices.ContainsFunc(conf.KnownKeys(), func(k config.Known) bool { return k.Name == key })
			return !own && c.Networked() && slices.Contains(ofBuild, key)
		})
		if _, err := load(keys); err != nil {
			return err
		}
	}
	return nil
}

func checkEffect(key string, cells []results.Cell) error {
	known := conf.KnownKeys()
	switch i := slices.IndexFunc(known, func(k config.Known) bool { return k.Name == key }); {
	case i < 0:
		return nil // load names the nearest key
	case known[i].Alias != "":
		return fmt.Errorf("rmq calls it %s: use that name", known[i].Alias)
	case known[i].Inert != "":
		return fmt.Errorf("it has no effect in rmq: %s", known[i].Inert)
	}
	for _, f := range factor.Table {
		if f.Key == key {
			return fmt.Errorf("rmqbench sets it itself: use --%s", f.Flag())
		}
	}
	for _, r := range rules {
		switch {
		case !regexp.MustCompile(`^(` + r.keys + `)$`).MatchString(key):
		case r.has == nil:
			return fmt.Errorf("rmqbench sets it itself: %s", r.fix)
		case !slices.ContainsFunc(cells, r.has):
			return fmt.Errorf("it has no effect in any cell: %s", r.fix)
		}
	}
	if !slices.ContainsFunc(cells, results.Cell.Networked) && !reachesEngine(key) {
		return errors.New("it has no effect on the engine alone: use --driver=wire")
	}
	return nil
}
