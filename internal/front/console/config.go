package console

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"

	"rmq/internal/base/config"
	"rmq/internal/front/overview"
	"rmq/internal/wire/codec"
)

var configPage = &page{
	path:      "/config",
	nav:       "/config",
	file:      "config.html",
	title:     "Configuration",
	view:      viewConfig,
	ofCluster: true,
	actions:   map[string]action{"set": setConfig},
}

type configView struct {
	Find    string
	Node    string // the address that is shown
	Servers []string
	Brokers []overview.Node
	Keys    []config.Setting // keys that were set come before defaults
}

func viewConfig(ctx context.Context, v *visit) (any, error) {
	d := &configView{
		Node:    v.form.Get("node"),
		Find:    strings.TrimSpace(v.form.Get("find")),
		Servers: v.NameServers(),
	}
	var err error
	if d.Brokers, err = overview.Nodes(ctx, v.Admin, ""); err != nil {
		return nil, err
	}
	if d.Node == "" {
		d.Node = d.Servers[0]
		if len(d.Brokers) > 0 {
			d.Node = d.Brokers[0].Addr
		}
	}

	code := codec.RequestGetBrokerConfig
	switch {
	case slices.Contains(d.Servers, d.Node):
		code = codec.RequestGetNameServerConfig
	case !d.has(d.Node):
		// The address comes from the browser. The console must not connect to anything outside the cluster.
		return d, say("%s is neither a broker nor a name server of this cluster", d.Node)
	}

	header := &codec.ConfigHeader{Origins: true}
	resp, err := codec.Invoke(ctx, v, d.Node, code, header, nil)
	if err == nil {
		err = resp.Err()
	}
	if err == nil {
		d.Keys, err = settingsOf(resp.Body)
	}

	find := strings.ToLower(d.Find)
	d.Keys = slices.DeleteFunc(d.Keys, func(s config.Setting) bool {
		line := strings.ToLower(s.Key + "=" + s.Value)
		return !strings.Contains(line, find)
	})
	return d, err
}

// has reports whether addr is the address of a broker of the cluster.
func (v *configView) has(addr string) bool {
	return slices.ContainsFunc(v.Brokers, func(n overview.Node) bool {
		return n.Addr == addr
	})
}

// settingsOf parses a property file in which a comment before each key gives its origin. Apache's brokers write no
// such comments.
func settingsOf(text []byte) ([]config.Setting, error) {
	var all []config.Setting
	var from config.Origin
	for line := range bytes.Lines(text) {
		if origin, ok := bytes.CutPrefix(line, []byte("# ")); ok {
			from = config.Origin(bytes.TrimSpace(origin))
			continue
		}
		s, err := config.TextSettings(from, line)
		if err != nil {
			return all, err
		}
		all = append(all, s...)
		from = ""
	}

	// Keys that were set come first.
	rank := func(s config.Setting) int {
		if s.From == config.Default {
			return 1
		}
		return 0
	}
	slices.SortFunc(all, func(x, y config.Setting) int {
		return cmp.Or(
			cmp.Compare(rank(x), rank(y)),
			cmp.Compare(x.Key, y.Key),
		)
	})
	return all, nil
}

// setConfig changes a key of a broker, or of all name servers.
func setConfig(ctx context.Context, v *visit) (*text, error) {
	node := v.form.Get("node")
	key := strings.TrimSpace(v.form.Get("key"))
	value := v.form.Get("value")
	if key == "" || strings.ContainsAny(key+value, "\r\n") {
		return nil, say("give one key and its value, on one line")
	}

	change := map[string]string{key: value}
	if slices.Contains(v.NameServers(), node) {
		if err := v.UpdateNameServerConfig(ctx, change); err != nil {
			return nil, err
		}
		return say("%s=%s holds at all name servers", key, value), nil
	}

	// As in viewConfig, connect only to nodes of the cluster.
	nodes, err := overview.Nodes(ctx, v.Admin, "")
	if err != nil {
		return nil, err
	}
	cluster := &configView{Brokers: nodes}
	if !cluster.has(node) {
		return nil, say("%s is neither a broker nor a name server of this cluster", node)
	}
	remark, err := v.ChangeBrokerConfig(ctx, node, change)
	if err != nil {
		return nil, err
	}
	if remark != "" {
		return say("%s took %s=%s, and says: %s", node, key, value, remark), nil
	}
	return say("%s=%s holds at %s", key, value, node), nil
}
