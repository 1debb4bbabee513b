package main

import (
	"context"
	"maps"
	"slices"

	"rmq/client"
	"rmq/internal/overview"
)

func namesrvCommands() []command {
	perm := func(verb string, call permCall) func(*flags) action {
		return func(f *flags) action {
			return permAction(f, verb, call)
		}
	}
	return []command{
		{"getNamesrvConfig", "Show the configuration of the name servers", getNamesrvConfig},
		{"updateNamesrvConfig", "Change a key of the configuration of the name servers", updateNamesrvConfig},
		{"updateKvConfig", "Store a key-value pair on the name servers", updateKvConfig},
		{"deleteKvConfig", "Delete a key-value pair from the name servers", deleteKvConfig},
		{"wipeWritePerm", "Remove the write permission of a broker from the routes",
			perm("wipe", (*client.Admin).WipeWritePerm)},
		{"addWritePerm", "Restore the write permission of a broker in the routes",
			perm("add", (*client.Admin).AddWritePerm)},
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

// permCall is a method of [client.Admin] that changes the permission of a named broker. It returns the number of
// changed topics by name server.
type permCall func(*client.Admin, context.Context, string) (map[string]int, error)

// permAction changes the permission of a broker at the name servers.
func permAction(f *flags, verb string, call permCall) action {
	name := f.need("broker-name", "b", "`name` of the broker")
	return func(ctx context.Context, t *tool) (any, error) {
		if verb == "add" {
			if err := overview.MayWrite(ctx, t.admin, *name); err != nil {
				return nil, err
			}
		}
		counts, err := call(t.admin, ctx, *name)
		data := map[string]any{"broker": *name, "topics": counts}
		r := &report{data: data}
		for _, addr := range slices.Sorted(maps.Keys(counts)) {
			r.and("%s write perm of broker[%s] in name server[%s] OK, %d", verb, *name, addr, counts[addr])
			if counts[addr] == 0 {
				t.note("name server %s has no broker named %s: see mqadmin clusterList", addr, *name)
			}
		}
		return r, err
	}
}
