package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"rmq/cmd/internal/yamldocs"
	"rmq/internal/base/config"
	"rmq/internal/base/run"
	"rmq/internal/broker"
	"rmq/internal/front/overview"
	"rmq/internal/server/quota"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

func setupCommands() []command {
	return []command{
		{"apply", "Create or update topics, consumer groups and users from YAML", apply},
		{"checkRoundTrip", "Check send and receive on every broker, over remoting and gRPC", checkRoundTrip},
	}
}

// declared is the file of apply.
type declared struct {
	Brokers []string        `yaml:"brokers"` // names that must have a master
	Topics  []declaredTopic `yaml:"topics"`
	Groups  []declaredGroup `yaml:"consumerGroups"`
	Users   []declaredUser  `yaml:"users"`
}

type declaredTopic struct {
	Name       string            `yaml:"name"`
	Queues     *int              `yaml:"queues"` // at each broker
	Attributes map[string]string `yaml:"attributes"`
}

type declaredGroup struct {
	Name    string `yaml:"name"`
	Ordered *bool  `yaml:"ordered"`
	Retries *int   `yaml:"retries"`

	Attributes map[string]string `yaml:"attributes"` // quotas only
}

// readDeclared reads the file of apply, and the passwords that it refers to.
func readDeclared(file string) (*declared, error) {
	text, err := config.ReadText(file, config.HashComments)
	if err != nil {
		return nil, usage("%v", err)
	}
	docs, err := yamldocs.All[declared](text)
	if err != nil {
		return nil, usage("%s: %v: the fields are in docs/OPERATIONS.md", file, err)
	}
	var d declared
	for _, doc := range docs {
		d.Brokers = append(d.Brokers, doc.Brokers...)
		d.Topics = append(d.Topics, doc.Topics...)
		d.Groups = append(d.Groups, doc.Groups...)
		d.Users = append(d.Users, doc.Users...)
	}

	unnamed := slices.ContainsFunc(d.Topics, func(x declaredTopic) bool { return x.Name == "" }) ||
		slices.ContainsFunc(d.Groups, func(x declaredGroup) bool { return x.Name == "" }) ||
		slices.ContainsFunc(d.Users, func(x declaredUser) bool { return x.Name == "" })
	if unnamed {
		return nil, usage("%s: give each topic, consumer group and user a name", file)
	}
	for i := range d.Users {
		if err := d.Users[i].readPassword(); err != nil {
			return nil, usage("%s: %v", file, err)
		}
	}
	if err := d.check(); err != nil {
		return nil, usage("%s: %v", file, err)
	}
	return &d, nil
}

// check finds the entries that a broker would reject after those before them were applied.
func (d *declared) check() error {
	const most = 1 << 16
	seen := listed{}
	for _, x := range d.Topics {
		if err := seen.add("topic", x.Name); err != nil {
			return err
		}
		if n := x.Queues; n != nil && (*n < 1 || *n > most) {
			return fmt.Errorf("topic %s has %d queues: use 1 to %d", x.Name, *n, most)
		}
		if err := broker.CheckTopicAttributes(x.Attributes); err != nil {
			return fmt.Errorf("topic %s: %w", x.Name, err)
		}
	}
	for _, x := range d.Groups {
		if err := seen.add("group", x.Name); err != nil {
			return err
		}
		if n := x.Retries; n != nil && (*n < -1 || *n > most) {
			return fmt.Errorf("consumer group %s has %d retries: use -1 to %d", x.Name, *n, most)
		}
		if err := checkQuotas(x.Attributes, quota.GroupReceive); err != nil {
			return fmt.Errorf("consumer group %s: %w", x.Name, err)
		}
	}
	for _, x := range d.Users {
		if err := checkQuotas(x.Attributes, userQuotas...); err != nil {
			return fmt.Errorf("user %s: %w", x.Name, err)
		}
		acl := codec.ACLInfo{Subject: subjectOf(x.Name)}
		if len(x.Allow) > 0 {
			acl.Policies = []codec.PolicyInfo{x.policy()}
		}
		if err := seen.addUser(codec.UserInfo{Username: x.Name, Password: x.password}, acl); err != nil {
			return err
		}
	}
	return nil
}

func apply(f *flags) action {
	cluster := f.need("cluster-name", "c", "`name` of the cluster")
	file := f.need("filename", "f", "YAML `file` with brokers, topics, consumerGroups and users")
	wait := f.Duration("wait", 0, "`time` to retry while the cluster starts or elects a leader, such as 5m")
	return func(ctx context.Context, t *tool) (any, error) {
		d, err := readDeclared(*file)
		if err != nil {
			return nil, err
		}
		var masters []overview.Node
		err = t.patiently(ctx, *wait, func() (err error) {
			if masters, err = clusterMasters(ctx, t, *cluster, d.Brokers); err != nil {
				return err
			}
			return d.apply(ctx, t, masters)
		})
		if err != nil {
			return nil, err
		}

		// A list of brokers names all that exist: a chart that has removed one applies its file too.
		if absent := absentMasters(ctx, t, *cluster); len(d.Brokers) == 0 {
			t.leaveOut(absent)
		} else if absent != nil {
			t.note("%v", absent)
		}

		result := &done{}
		r := &report{data: result}
		for _, m := range masters {
			result.Brokers = append(result.Brokers, m.Addr)
			r.and("applied %s to %s at %s", *file, m.Name, m.Addr)
		}
		return r, nil
	}
}

// patiently calls try until it succeeds, wait is over, or its error cannot pass by itself.
func (t *tool) patiently(ctx context.Context, wait time.Duration, try func() error) error {
	end := time.Now().Add(wait)
	var noted string
	for {
		err := try()
		if err == nil || isFinal(err) || time.Now().After(end) {
			return err
		}
		if why := oneLine(err); why != noted {
			t.note("waiting: %s", why)
			noted = why
		}
		if !run.Sleep(ctx, time.Second/2, nil) {
			return err
		}
	}
}

// isFinal reports whether err is bad input, or a rejection that a new leader would repeat.
func isFinal(err error) bool {
	if rejected, ok := errors.AsType[*protocol.RemoteError](err); ok {
		away := rejected.Code == protocol.ResponseServiceNotAvailable || rejected.Code == protocol.ResponseSystemBusy
		return !away && !strings.Contains(err.Error(), "[UNKNOWN_OUTCOME]")
	}
	return errors.As(err, new(*usageError))
}

// clusterMasters returns the masters of a cluster by name. Each of its brokers must have one, and so must those of expected.
func clusterMasters(ctx context.Context, t *tool, cluster string, expected []string) ([]overview.Node, error) {
	nodes, err := overview.Nodes(ctx, t.admin, cluster)
	if err != nil {
		return nil, err
	}
	var masters []overview.Node
	for _, n := range nodes {
		expected = append(slices.Clip(expected), n.Name)
		if n.ID == protocol.MasterID {
			masters = append(masters, n)
		}
	}
	for _, name := range expected {
		if !slices.ContainsFunc(masters, func(m overview.Node) bool { return m.Name == name }) {
			return nil, fmt.Errorf("%s has no master in cluster %s", name, cluster)
		}
	}
	if len(masters) == 0 {
		return nil, fmt.Errorf("cluster %s has no brokers", cluster)
	}
	return masters, nil
}

// call runs a command with these flags, and prints nothing.
func (t *tool) call(ctx context.Context, setup func(*flags) action, args ...string) error {
	f := &flags{FlagSet: pflag.NewFlagSet("", pflag.ContinueOnError)}
	act := setup(f)
	if err := f.Parse(args); err != nil {
		return usage("%v", err)
	}
	_, err := act(ctx, t)
	return err
}

// apply makes the changes. It can be repeated after an error.
func (d *declared) apply(ctx context.Context, t *tool, masters []overview.Node) error {
	has := make([]metadata, len(masters))
	for i, m := range masters {
		if err := has[i].addTopics(ctx, t, m.Addr, false); err != nil {
			return err
		}
		// Each broker has topics of its own name and of the cluster's.
		for _, own := range []string{m.Name, m.Cluster, m.Cluster + "_REPLY_TOPIC", checkName} {
			delete(has[i].Topics, own)
		}
		if err := d.checkAt(ctx, t, m, &has[i]); err != nil {
			return err
		}
	}
	model := slices.IndexFunc(has, func(m metadata) bool { return len(m.Topics) > 0 })

	// Clients come to a broker as soon as it has a topic, so its users and consumer groups come first.
	for i, m := range masters {
		isNew := model >= 0 && len(has[i].Topics) == 0
		if err := d.applyUsers(ctx, t, m.Addr); err != nil {
			return err
		}
		if isNew {
			if err := errors.Join(sameUsers(ctx, t, masters[model], m), copyGroups(ctx, t, masters[model].Addr, m.Addr)); err != nil {
				return err
			}
		}
		if err := d.applyGroups(ctx, t, m.Addr); err != nil {
			return err
		}
		if isNew {
			if err := copyTopics(ctx, t, has[model].Topics, m); err != nil {
				return err
			}
		}
		if err := d.applyTopics(ctx, t, m.Addr, &has[i], has); err != nil {
			return err
		}
	}
	return nil
}

// checkAt is check for the entries that only a certain broker would reject. has lists the metadata there.
func (d *declared) checkAt(ctx context.Context, t *tool, m overview.Node, has *metadata) error {
	const reserveTime = "reserve.time"
	system, err := systemTopicsAt(ctx, t, m.Addr)
	if err != nil {
		return err
	}
	if d.hasQuotas() {
		if err := needQuotas(ctx, t, m.Addr); err != nil {
			return err
		}
	}

	var longest declaredTopic
	var hours int64
	for _, x := range d.Topics {
		if isSystemTopic(system, x.Name) {
			return usage("%s is a system topic, so nothing is changed: take it out of the file", x.Name)
		}
		// A broker accepts a value that stays.
		if old := has.Topics[x.Name]; old != nil && old.Attributes[reserveTime] == x.Attributes[reserveTime] {
			continue
		}
		if n, err := strconv.ParseInt(x.Attributes[reserveTime], 10, 64); err == nil && n > hours {
			longest = x
			hours = n
		}
	}
	if hours == 0 {
		return nil
	}

	limit, err := retentionLimit(ctx, t, m.Addr)
	if err == nil && hours > limit {
		return usage("topic %s: %s=%d is above fileReservedTime=%d of %s, so nothing is changed: "+
			"raise that, or give the broker a bucket with objectStoreEndpoint", longest.Name, reserveTime, hours, limit, m.Name)
	}
	return err
}

// hasQuotas reports whether the file sets a quota.
func (d *declared) hasQuotas() bool {
	return slices.ContainsFunc(d.Topics, func(x declaredTopic) bool { return quota.TopicSend.Rates(x.Attributes) != quota.Amount{} }) ||
		slices.ContainsFunc(d.Groups, func(x declaredGroup) bool { return len(x.Attributes) > 0 }) ||
		slices.ContainsFunc(d.Users, func(x declaredUser) bool { return len(x.Attributes) > 0 })
}

// retentionLimit returns the longest reserve.time that the broker at addr accepts, in hours. It returns [math.MaxInt64] for a
// broker with a bucket, for Apache's, and if this user may not read the configuration.
func retentionLimit(ctx context.Context, t *tool, addr string) (int64, error) {
	c, err := t.admin.BrokerConfig(ctx, addr)
	if err != nil && !isDenied(err) {
		return 0, err
	}
	endpoint, ours := c["objectStoreEndpoint"]
	tiered := (endpoint != "" || c["tieredStoreFilePath"] != "") && c["tieredStorageLevel"] != "DISABLE"
	if hours, err := strconv.ParseInt(c["fileReservedTime"], 10, 64); err == nil && ours && !tiered {
		return hours, nil
	}
	return math.MaxInt64, nil
}

// keepsOrder reports whether producers choose the queue of this topic by a key. One more broker would give the keys other
// queues, and their messages another order. c may be nil.
func keepsOrder(c *protocol.TopicConfig) bool {
	if c == nil {
		return false
	}
	kind := strings.ToUpper(c.Attributes["message.type"])
	return c.Order || kind == "FIFO" || kind == "LITE"
}

// copyGroups gives the broker at to the consumer groups of the one at from.
func copyGroups(ctx context.Context, t *tool, from, to string) error {
	var m metadata
	if err := m.addGroups(ctx, t, from); err != nil || len(m.Groups) == 0 {
		return err
	}
	for _, g := range m.Groups {
		g.Attributes = setAttributes(g.Attributes)
	}
	return t.admin.CreateGroups(ctx, to, slices.Collect(maps.Values(m.Groups)))
}

// copyTopics gives a new broker the topics that can take more queues.
func copyTopics(ctx context.Context, t *tool, topics map[string]*protocol.TopicConfig, to overview.Node) error {
	var copies []*protocol.TopicConfig
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		c := *topics[name]
		if keepsOrder(&c) {
			t.note("%s does not get the ordered topic %s: more queues would reorder its messages", to.Name, name)
			continue
		}
		c.Attributes = setAttributes(c.Attributes)
		copies = append(copies, &c)
	}
	if len(copies) == 0 {
		return nil
	}
	return t.admin.CreateTopics(ctx, to.Addr, copies)
}
