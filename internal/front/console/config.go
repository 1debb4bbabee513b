package console

import (
	"bytes"
	"cmp"
	"context"
	"net/http"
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
	Keys    []configRow // keys that were set come before defaults
}

type configRow struct {
	config.Setting
	Live bool
}

// Target names the nodes that the form changes.
func (v *configView) Target() error {
	for _, n := range v.Brokers {
		if n.Addr == v.Node {
			return say("broker %s at %s", n.Name, n.Addr)
		}
	}
	return say("all name servers")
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

	if !slices.Contains(d.Servers, d.Node) && !d.has(d.Node) {
		// The address comes from the browser. The console must not connect to anything outside the cluster.
		return d, say("%s is neither a broker nor a name server of this cluster", d.Node)
	}

	d.Keys, err = keysOf(ctx, v, d.Node)
	find := strings.ToLower(d.Find)
	d.Keys = slices.DeleteFunc(d.Keys, func(s configRow) bool {
		line := strings.ToLower(s.Key + "=" + s.Value)
		return !strings.Contains(line, find)
	})
	return d, err
}

// keysOf reads the configuration of a node of the cluster.
func keysOf(ctx context.Context, v *visit, node string) ([]configRow, error) {
	code := codec.RequestGetBrokerConfig
	if slices.Contains(v.NameServers(), node) {
		code = codec.RequestGetNameServerConfig
	}
	resp, err := codec.Invoke(ctx, v, node, code, &codec.ConfigHeader{Origins: true}, nil)
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return nil, err
	}
	return settingsOf(resp.Body)
}

// has reports whether addr is the address of a broker of the cluster.
func (v *configView) has(addr string) bool {
	return slices.ContainsFunc(v.Brokers, func(n overview.Node) bool {
		return n.Addr == addr
	})
}

// settingsOf parses a property file in which comments before each key give its origin, and mark it as live. Apache's
// brokers write no such comments.
func settingsOf(text []byte) ([]configRow, error) {
	var all []configRow
	var from config.Origin
	live := false
	for line := range bytes.Lines(text) {
		if comment, ok := bytes.CutPrefix(line, []byte("# ")); ok {
			from = config.Origin(bytes.TrimSpace(comment))
			live = live || from == config.LiveMark
			continue
		}
		settings, err := config.TextSettings(from, line)
		if err != nil {
			return all, err
		}
		for _, s := range settings {
			all = append(all, configRow{s, live})
		}
		from = ""
		live = false
	}

	// Keys that were set come first.
	rank := func(s configRow) int {
		if s.From == config.Default {
			return 1
		}
		return 0
	}
	slices.SortFunc(all, func(x, y configRow) int {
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
			return nil, whyRejected(ctx, v, node, key, err)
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
		return nil, whyRejected(ctx, v, node, key, err)
	}
	if remark != "" {
		return say("%s took %s=%s, and says: %s", node, key, value, remark), nil
	}
	return say("%s=%s holds at %s", key, value, node), nil
}

// whyRejected explains in the language of the page why a node has not changed a key. Nodes give their reasons in English.
func whyRejected(ctx context.Context, v *visit, node, key string, rejection error) error {
	keys, err := keysOf(ctx, v, node)
	marked := slices.ContainsFunc(keys, func(r configRow) bool { return r.Live })
	if err != nil || !marked || statusOf(rejection) == http.StatusForbidden {
		return rejection
	}
	switch at := slices.IndexFunc(keys, func(r configRow) bool { return r.Key == key }); {
	case at < 0:
		return say("%s has no key %q: choose one of the list", node, key)
	case !keys[at].Live:
		return say("%s needs a restart: change it in the configuration file of %s", key, node)
	}
	return say("the value of %s is not changed: %s", key, rejection)
}
