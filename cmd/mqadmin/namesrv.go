package main

import (
	"context"
	"maps"
	"slices"

	"rmq/internal/front/overview"
)

func namesrvCommands() []command {
	return []command{
		{"getNamesrvConfig", "Show the configuration of the name servers", getNamesrvConfig},
		{"updateNamesrvConfig", "Change a key of the configuration of the name servers", updateNamesrvConfig},
		{"updateKvConfig", "Store a key-value pair on the name servers", updateKvConfig},
		{"deleteKvConfig", "Delete a key-value pair from the name servers", deleteKvConfig},
		{"wipeWritePerm", "Remove the write permission of a broker until it restarts", wipeWritePerm},
		{"addWritePerm", "Restore the write permission of a broker in the routes", addWritePerm},
	}
}

// serverConfigs are configurations by the address of the name server.
type serverConfigs map[string]map[string]string

func (c serverConfigs) text(p *page) {
	for _, addr := range slices.Sorted(maps.Keys(c)) {
		p.line("============%s============", addr)
		for _, name := range slices.Sorted(maps.Keys(c[addr])) {
			p.line("%-50s=  %s", name, c[addr][name])
		}
	}
}

func getNamesrvConfig(*flags) action {
	return func(ctx context.Context, t *tool) (any, error) {
		c, err := t.admin.NameServerConfigs(ctx)
		return serverConfigs(c), err
	}
}

func updateNamesrvConfig(f *flags) action {
	key := f.need("key", "k", "`name` of the key")
	value := f.need("value", "v", "new `value` of the key")
	return func(ctx context.Context, t *tool) (any, error) {
		change := map[string]string{*key: *value}
		if err := t.admin.UpdateNameServerConfig(ctx, change); err != nil {
			return nil, err
		}
		servers := t.admin.NameServers()
		data := map[string]any{"nameServers": servers, *key: *value}
		return newReport(data, "update name server config success!%v\n%s : %s", servers, *key, *value), nil
	}
}

func updateKvConfig(f *flags) action {
	namespace := f.need("namespace", "s", "`namespace` of the key")
	key := f.need("key", "k", "`name` of the key")
	value := f.need("value", "v", "`value` of the key")
	return func(ctx context.Context, t *tool) (any, error) {
		if err := t.admin.PutKV(ctx, *namespace, *key, *value); err != nil {
			return nil, err
		}
		data := map[string]string{
			"namespace": *namespace,
			"key":       *key,
			"value":     *value,
		}
		return newReport(data, "create or update kv config to namespace success."), nil
	}
}

func deleteKvConfig(f *flags) action {
	namespace := f.need("namespace", "s", "`namespace` of the key")
	key := f.need("key", "k", "`name` of the key")
	return func(ctx context.Context, t *tool) (any, error) {
		if err := t.admin.DeleteKV(ctx, *namespace, *key); err != nil {
			return nil, err
		}
		data := map[string]string{"namespace": *namespace, "key": *key}
		return newReport(data, "delete kv config from namespace success."), nil
	}
}

func wipeWritePerm(f *flags) action {
	name := f.need("broker-name", "b", "`name` of the broker")
	forGood := f.flag("retire", "", "also after restarts and failovers, until addWritePerm")
	return func(ctx context.Context, t *tool) (any, error) {
		wipe := t.admin.WipeWritePerm
		if *forGood {
			wipe = t.admin.RetireBroker
		}
		counts, err := wipe(ctx, *name)
		return permReport(t, "wipe", *name, counts), err
	}
}

func addWritePerm(f *flags) action {
	name := f.need("broker-name", "b", "`name` of the broker")
	return func(ctx context.Context, t *tool) (any, error) {
		if err := overview.MayWrite(ctx, t.admin, *name); err != nil {
			return nil, err
		}
		counts, err := t.admin.AddWritePerm(ctx, *name)
		return permReport(t, "add", *name, counts), err
	}
}

// permReport shows the number of changed topics by name server.
func permReport(t *tool, verb, broker string, counts map[string]int) *report {
	r := &report{data: map[string]any{"broker": broker, "topics": counts}}
	for _, addr := range slices.Sorted(maps.Keys(counts)) {
		r.and("%s write perm of broker[%s] in name server[%s] OK, %d", verb, broker, addr, counts[addr])
		if counts[addr] == 0 {
			t.note("name server %s has no broker named %s: see mqadmin clusterList", addr, broker)
		}
	}
	return r
}
