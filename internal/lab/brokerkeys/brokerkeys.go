// Package brokerkeys applies the broker keys of a benchmark's cell to an engine, and rejects those without an effect.
package brokerkeys

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"rmq/engine"
	"rmq/internal/base/config"
	"rmq/internal/broker/core/conf"
	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// load returns the configuration of a broker with these keys, whatever the environment.
func load(keys map[string]string) (*conf.Config, error) {
	o := conf.LoadOptions{
		Strict:   true,
		Getenv:   func(string) string { return "" },
		Hostname: func() (string, error) { return "bench", nil },
		LocalIP:  func() string { return "127.0.0.1" },
		Flags:    []config.Setting{{Key: "storePathRootDir", Value: "store"}},
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		o.Flags = append(o.Flags, config.Setting{Key: key, Value: keys[key], From: config.FromFlag("set")})
	}
	settings, _, err := conf.LoadConfig(o)
	if err != nil {
		return nil, err
	}
	return settings.Get(), nil
}

// Apply changes the options that the keys of a cell would change in a broker.
func Apply(c results.Cell, o *engine.Options) error {
	plain, err := load(nil)
	if err != nil {
		return err
	}
	with, err := load(factor.Keys(c.Extra))
	if err != nil {
		return err
	}
	for name, value := range changed(plain, with) {
		reflect.ValueOf(o).Elem().FieldByName(name).Set(value)
	}
	o.FS = with.Slowed(o.FS)
	return nil
}

// unused are the options that a benchmark of the engine alone never exercises.
var unused = []string{"Retention", "MessageDelay", "ResetStoreTime"}

// changed returns the options of the engine that differ between two configurations, with their values in the second.
func changed(from, to *conf.Config) map[string]reflect.Value {
	options := map[string]reflect.Value{}
	before := reflect.ValueOf(from.EngineOptions())
	for f, value := range reflect.ValueOf(to.EngineOptions()).Fields() {
		if f.IsExported() && !slices.Contains(unused, f.Name) && !reflect.DeepEqual(value.Interface(), before.FieldByIndex(f.Index).Interface()) {
			options[f.Name] = value
		}
	}
	return options
}

// reachesEngine reports whether another value of a key changes the engine. The levels of a run may all be the default.
func reachesEngine(key string) bool {
	plain := conf.DefaultConfig()
	other := plain
	for f, value := range reflect.ValueOf(&other).Elem().Fields() {
		switch name, _, _ := strings.Cut(f.Tag.Get("prop"), ","); {
		case name != key:
		case value.CanInt():
			value.SetInt(2*value.Int() + 1)
		case value.Kind() == reflect.Bool:
			value.SetBool(!value.Bool())
		case value.Kind() == reflect.String:
			value.SetString("other")
		}
	}
	return len(changed(&plain, &other)) > 0
}
