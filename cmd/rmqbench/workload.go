package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"rmq/cmd/internal/yamldocs"
	"rmq/internal/base/config"
	"rmq/internal/bench/harness"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/shape"
)

// ombWorkload is a workload file of the OpenMessaging Benchmark, with the defaults that a key has there.
type ombWorkload struct {
	Name                  string  `yaml:"name"`
	Topics                int     `yaml:"topics"`
	Partitions            int     `yaml:"partitionsPerTopic"`
	KeyDistributor        string  `yaml:"keyDistributor"`
	MessageSize           int     `yaml:"messageSize"`
	Randomized            bool    `yaml:"useRandomizedPayloads"`
	RandomRatio           float64 `yaml:"randomBytesRatio"`
	PoolSize              int     `yaml:"randomizedPayloadPoolSize"`
	PayloadFile           string  `yaml:"payloadFile"`
	Subscriptions         int     `yaml:"subscriptionsPerTopic"`
	Producers             int     `yaml:"producersPerTopic"`
	Consumers             int     `yaml:"consumerPerSubscription"`
	Rate                  int     `yaml:"producerRate"`
	BacklogGB             int     `yaml:"consumerBacklogSizeGB"`
	DrainRatio            float64 `yaml:"backlogDrainRatio"`
	TestDurationMinutes   int     `yaml:"testDurationMinutes"`
	WarmupDurationMinutes int     `yaml:"warmupDurationMinutes"`

	SizeDistribution map[string]float64 `yaml:"messageSizeDistribution"` // weights by range, such as "1KB-4KB"

	// Forks of the benchmark have these.
	SampleRateMillis  int `yaml:"sampleRateMillis"`
	LogIntervalMillis int `yaml:"logIntervalMillis"`
	StartRate         any `yaml:"producerStartRate"`
	AcceptableBacklog any `yaml:"acceptableBacklog"`
	EnsureReady       any `yaml:"ensureTopicsAreReady"`

	path  string // of the file
	sizes string // as a level of --size
}

// mostConnections bounds the connections of a workload file's producers. In the OpenMessaging Benchmark each producer
// has its own, and some files have hundreds of thousands.
const mostConnections = 1024

// findBeside finds a file that a workload file names, or returns "". It looks in the working directory, beside the
// workload file, and in the folder above that, as in the repository of the benchmark.
func findBeside(workload, name string) string {
	dir := filepath.Dir(workload)
	candidates := []string{
		name,
		filepath.Join(dir, name),
		filepath.Join(dir, "..", name),
	}
	for _, path := range candidates {
		st, err := os.Stat(path)
		if err == nil && st.Mode().IsRegular() {
			return path
		}
	}
	return ""
}

// ombNoLimit is the lowest producerRate that means "as fast as it goes".
const ombNoLimit = 10_000_000

// readWorkload reads a workload file. Unknown keys are refused by name and line.
func readWorkload(path string) (*ombWorkload, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, usage("--workload: %v: name a workload file of the OpenMessaging Benchmark", err)
	}
	var doc yaml.Node
	if err := yamldocs.One(text, &doc); err != nil {
		return nil, usage("--workload=%s: %s", path, yamlError(err))
	}
	if len(doc.Content) == 0 || doc.Content[0].Kind != yaml.MappingNode {
		return nil, usage("--workload=%s holds no keys: use lines such as topics: 1", path)
	}

	// Check the keys first, because Decode ignores unknown ones.
	keys := ombKeys()
	pairs := doc.Content[0].Content // keys and values alternate
	for i := 0; i < len(pairs); i += 2 {
		key := pairs[i]
		if !slices.Contains(keys, key.Value) {
			fix := "use " + strings.Join(keys, ", ")
			if near := config.Nearest(key.Value, keys); near != "" {
				fix = "did you mean " + near + "?"
			}
			return nil, usage("--workload=%s, line %d: %s is unknown: %s", path, key.Line, key.Value, fix)
		}
	}

	w := &ombWorkload{
		DrainRatio:            1,
		WarmupDurationMinutes: 1,
		KeyDistributor:        "NO_KEY",
		path:                  path,
	}
	if err := doc.Decode(w); err != nil {
		return nil, usage("--workload=%s: %s", path, yamlError(err))
	}
	for _, n := range []struct {
		key string
		v   int
	}{
		{"topics", w.Topics},
		{"partitionsPerTopic", w.Partitions},
		{"producersPerTopic", w.Producers},
	} {
		if n.v < 1 {
			return nil, usage("--workload=%s: %s is %d: use 1 or more", path, n.key, n.v)
		}
	}
	if w.sizes, err = w.sizeLevel(); err != nil {
		return nil, usage("--workload=%s: %v", path, err)
	}
	return w, nil
}

// sizeLevel returns the size of the messages, or their mix. As in the OpenMessaging Benchmark, each range is sent at its
// midpoint.
func (w *ombWorkload) sizeLevel() (string, error) {
	if len(w.SizeDistribution) == 0 {
		if w.MessageSize < 1 {
			return "", fmt.Errorf("messageSize is %d: use 1 or more", w.MessageSize)
		}
		return strconv.Itoa(w.MessageSize) + "B", nil
	}

	ours := strings.NewReplacer("-", "..", "KB", "KiB", "MB", "MiB", " ", "")
	var parts []string
	for _, key := range slices.Sorted(maps.Keys(w.SizeDistribution)) {
		weight := w.SizeDistribution[key]
		mix, err := shape.ParseSizes(ours.Replace(strings.ToUpper(key)))
		if err != nil || len(mix) != 1 || weight < 0 {
			return "", fmt.Errorf(`messageSizeDistribution has %q: %v: use a rising range and a weight of 0 or more, such as "1KB-4KB": 9`, key, weight)
		}
		if weight > 0 {
			parts = append(parts, fmt.Sprintf("%dB:%s", (mix[0].Low+mix[0].High)/2, strconv.FormatFloat(weight, 'f', -1, 64)))
		}
	}
	if parts == nil {
		return "", errors.New("messageSizeDistribution has only weights of 0: raise one")
	}
	return strings.Join(parts, "+"), nil
}

// ombKeys returns the keys that a workload file may have.
func ombKeys() (keys []string) {
	for _, f := range reflect.VisibleFields(reflect.TypeFor[ombWorkload]()) {
		if f.IsExported() {
			keys = append(keys, f.Tag.Get("yaml"))
		}
	}
	return keys
}

// wrongType matches the library's error for a value of the wrong type. typeNames has our words for the Go types in it.
var (
	wrongType = regexp.MustCompile(`cannot unmarshal !!\w+ (.*) into (\w+)\S*`)
	typeNames = map[string]string{
		"int":     "whole number",
		"float64": "number",
		"bool":    "true or false",
		"string":  "text",
		"map":     "map of ranges to weights",
	}
)

// yamlError returns the first complaint of the library, without names of Go types.
func yamlError(err error) string {
	var typed *yaml.TypeError
	if !errors.As(err, &typed) {
		return strings.TrimPrefix(err.Error(), "yaml: ")
	}
	first := typed.Errors[0]
	if m := wrongType.FindStringSubmatch(first); m != nil {
		value := m[1]
		goType := m[2]
		return strings.Replace(first, m[0], value+" is no "+typeNames[goType], 1)
	}
	return first
}

// set fills in the flags that were not given. It returns a note for each key that is not applied as written.
func (w *ombWorkload) set(fl *pflag.FlagSet) (notes []string, err error) {
	// put sets a flag unless the user gave it. It reports whether it did, so that only applied keys get a note.
	put := func(name, value string) (counts bool) {
		f := fl.Lookup(name)
		if err != nil || f.Changed {
			return false
		}
		if bad := f.Value.Set(value); bad != nil {
			err = usage("--%s=%s %v", name, value, bad)
		}
		return true
	}
	note := func(key string, value any, what string) {
		notes = append(notes, fmt.Sprintf("workload file: %s=%v: %s", key, value, what))
	}

	if w.SampleRateMillis != 0 {
		note("sampleRateMillis", w.SampleRateMillis, "figures are sampled once a second")
	}
	if w.LogIntervalMillis != 0 {
		note("logIntervalMillis", w.LogIntervalMillis, "progress is printed as without it")
	}
	if w.StartRate != nil {
		note("producerStartRate", w.StartRate, "no rate is searched; --objective does that")
	}
	if w.AcceptableBacklog != nil {
		note("acceptableBacklog", w.AcceptableBacklog, "a load is sustained if its backlog does not grow")
	}
	if w.EnsureReady != nil {
		note("ensureTopicsAreReady", w.EnsureReady, "topics are always ready before the load")
	}

	producers := w.Topics * w.Producers
	put("label", w.Name)
	put("topics", strconv.Itoa(w.Topics))
	if put("queues", strconv.Itoa(min(w.Partitions, factor.MaxQueues))) && w.Partitions > factor.MaxQueues {
		note("partitionsPerTopic", w.Partitions,
			fmt.Sprintf("%d queues a topic, which is the most; --topics adds more", factor.MaxQueues))
	}
	put("size", w.sizes)
	applied := put("producers", strconv.Itoa(min(producers, factor.MaxInFlight)))
	if applied && producers > factor.MaxInFlight {
		note("producersPerTopic", w.Producers,
			fmt.Sprintf("%d producers in all, which is the most", factor.MaxInFlight))
	}

	put("warmup", strconv.Itoa(w.WarmupDurationMinutes)+"m")
	if w.TestDurationMinutes > 0 {
		put("duration", strconv.Itoa(w.TestDurationMinutes)+"m")
	} else if !fl.Changed("duration") {
		duration := fl.Lookup("duration").Value.String()
		note("testDurationMinutes", w.TestDurationMinutes, "measured for "+duration+", --duration changes it")
	}
	if w.Rate > 0 && w.Rate < ombNoLimit {
		put("rate", strconv.Itoa(w.Rate))
	} else {
		// The clients of the OpenMessaging Benchmark have many messages in flight.
		window := max(1, harness.DefaultOpenWindow/producers)
		put("window", strconv.Itoa(window))
		if put("rate", "max") {
			note("producerRate", w.Rate, "full speed, whether or not consumers keep up")
		}
	}

	entropy := strconv.FormatFloat(w.RandomRatio, 'f', -1, 64)
	if w.Randomized && put("entropy", entropy) {
		note("randomizedPayloadPoolSize", w.PoolSize, "1024 different bodies, whatever it says")
	}
	if w.KeyDistributor != "NO_KEY" && put("with-keys", "true") {
		note("keyDistributor", w.KeyDistributor, "each message has a key of its own, its queue is drawn")
	}
	if w.PayloadFile != "" && len(w.SizeDistribution) > 0 {
		note("payloadFile", w.PayloadFile, "messageSizeDistribution replaces it")
	} else if w.PayloadFile != "" && w.Randomized {
		note("payloadFile", w.PayloadFile, "useRandomizedPayloads replaces it")
	} else if w.PayloadFile != "" {
		if path := findBeside(w.path, w.PayloadFile); path != "" {
			put("payload", path)
		} else if !fl.Changed("payload") {
			note("payloadFile", w.PayloadFile, "there is no such file here, bodies are random bytes")
		}
	}

	drivers, _ := list("driver", fl.Lookup("driver").Value.String()) // empty if it is not chosen yet
	inProcess := slices.ContainsFunc(drivers, factor.InProcess.Of)
	mustShare := producers > mostConnections && !inProcess
	if mustShare && put("connections", strconv.Itoa(mostConnections)) {
		note("producersPerTopic", w.Producers, fmt.Sprintf("all producers share %d connections", mostConnections))
	}

	// The flags apply to the whole matrix, so one driver without consumers rules them out for all.
	i := slices.IndexFunc(drivers, func(d string) bool {
		return !consumes(d)
	})
	if i >= 0 {
		why := "--driver=" + drivers[i] + " has no consumers"
		note("subscriptionsPerTopic", w.Subscriptions, why)
		note("consumerPerSubscription", w.Consumers, why)
		if w.BacklogGB > 0 {
			note("consumerBacklogSizeGB", w.BacklogGB, "without consumers there is no backlog")
		}
		return notes, err
	}
	if w.Subscriptions < 1 || w.Consumers < 1 {
		return notes, err
	}

	consumers := w.Topics * w.Consumers
	most := max(1, factor.MaxConsumers/w.Subscriptions)
	applied = put("consumers", strconv.Itoa(min(consumers, most)))
	if applied && consumers > most {
		note("consumerPerSubscription", w.Consumers, fmt.Sprintf("%d consumers in each group follow all topics", most))
	}
	put("groups", strconv.Itoa(w.Subscriptions))
	if w.BacklogGB > 0 {
		put("backlog", factor.FormatSize(max(1, int64(w.BacklogGB)<<10/int64(w.Subscriptions))<<20)) // the key is the sum over all subscriptions
		if w.DrainRatio != 1 {
			note("backlogDrainRatio", w.DrainRatio, "the backlog is drained whole")
		}
	}
	return notes, err
}
