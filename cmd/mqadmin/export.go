package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"rmq/internal/base/vfs"
	"rmq/internal/front/diagnose"
	"rmq/internal/front/overview"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

func exportCommands() []command {
	return []command{
		{"exportConfigs", "Export the main settings of a cluster's brokers to a file", exportConfigs},
		{"exportMetadata", "Export topics and consumer groups to a file", exportMetadata},
		{"exportMetrics", "Export the load metrics of a cluster to a file", exportMetrics},
	}
}

// export writes a JSON file, or with --json prints its content.
func export(t *tool, dir, name string, v any) (any, error) {
	if t.json {
		return asJSON{v}, nil
	}

	var p page
	if err := printJSON(&p, v); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, vfs.DirMode); err != nil {
		return nil, usage("--file-path=%s: %v", dir, err)
	}
	file := filepath.Join(dir, name)
	if err := os.WriteFile(file, []byte(p.String()), vfs.FileMode); err != nil {
		return nil, usage("--file-path=%s: %v", dir, err)
	}
	return newReport(nil, "export %s success", file), nil
}

// exportDir declares -f, the directory into which an export is written.
func exportDir(f *flags) *string {
	dir := filepath.Join(os.TempDir(), "rocketmq", "export")
	return f.text("file-path", "f", dir, "output `directory`")
}

// exportedKeys are the keys of a broker's configuration that determine its promises.
var exportedKeys = []string{
	"brokerClusterName",
	"brokerId",
	"brokerName",
	"brokerRole",
	"fileReservedTime",
	"filterServerNums",
	"flushDiskType",
	"maxMessageSize",
	"messageDelayLevel",
	"msgTraceTopicName",
	"slaveReadEnable",
	"traceOn",
	"traceTopicEnable",
	"useTLS",
	"autoCreateTopicEnable",
	"autoCreateSubscriptionGroup",
}

// clusterScale counts the nodes of a cluster for configs.json.
type clusterScale struct {
	NameServers int `json:"namesrvSize"`
	Masters     int `json:"masterBrokerSize"`
	Slaves      int `json:"slaveBrokerSize"`
}

func exportConfigs(f *flags) action {
	cluster := f.need("cluster-name", "c", "`name` of the cluster")
	dir := exportDir(f)
	return func(ctx context.Context, t *tool) (any, error) {
		brokers, err := overview.Nodes(ctx, t.admin, *cluster)
		if err != nil {
			return nil, err
		}

		t.leaveOut(absentMasters(ctx, t, *cluster))
		scale := clusterScale{NameServers: len(t.admin.NameServers())}
		configs := map[string]map[string]string{}
		for _, b := range brokers {
			// Slaves are counted, but only the settings of masters are exported.
			if b.ID != protocol.MasterID {
				scale.Slaves++
				continue
			}
			scale.Masters++
			all, err := t.admin.BrokerConfig(ctx, b.Addr)
			if err != nil {
				return nil, err
			}
			configs[b.Name] = map[string]string{}
			for _, key := range exportedKeys {
				if v, ok := all[key]; ok {
					configs[b.Name][key] = v
				}
			}
		}

		return export(t, *dir, "configs.json", map[string]any{
			"clusterScale":  scale,
			"brokerConfigs": configs,
		})
	}
}

// metadata is the output of exportMetadata.
type metadata struct {
	Topics map[string]*protocol.TopicConfig             `json:"topicConfigTable,omitempty"`
	Groups map[string]*protocol.SubscriptionGroupConfig `json:"subscriptionGroupTable,omitempty"`
	Time   int64                                        `json:"exportTime"`
}

func exportMetadata(f *flags) action {
	to := f.needTarget("export from")
	dir := exportDir(f)
	onlyTopics := f.flag("topic", "t", "only topics")
	onlyGroups := f.flag("subscription-group", "g", "only consumer groups")
	special := f.flag("special-topic", "s", "include retry and dead-letter topics")
	return func(ctx context.Context, t *tool) (any, error) {
		addrs, err := to.masters(ctx, t)
		if err != nil {
			return nil, err
		}

		m := &metadata{Time: time.Now().UnixMilli()}
		// Both flags mean the same as none.
		both := *onlyTopics == *onlyGroups
		for _, addr := range addrs {
			if both || *onlyTopics {
				if err = m.addTopics(ctx, t, addr, *special); err != nil {
					return nil, err
				}
			}
			if both || *onlyGroups {
				if err = m.addGroups(ctx, t, addr); err != nil {
					return nil, err
				}
			}
		}

		name := "metadata.json"
		switch {
		case both:
		case *onlyTopics:
			name = "topic.json"
		default:
			name = "subscriptionGroup.json"
		}
		return export(t, *dir, name, m)
	}
}

// addTopics adds the topics that users have made at a broker. If several brokers have a topic, their queues add up.
func (m *metadata) addTopics(ctx context.Context, t *tool, addr string, special bool) error {
	all, err := t.admin.TopicConfigs(ctx, addr)
	if err != nil {
		return err
	}
	system, err := t.admin.SystemTopics(ctx)
	if err != nil {
		return err
	}

	if m.Topics == nil {
		m.Topics = map[string]*protocol.TopicConfig{}
	}
	for name, c := range all.TopicConfigTable {
		// The list of system topics comes from one broker; others have names of their own.
		isSystem := isSystemTopic(system, name)
		hidden := isDerived(name) && !special
		if isSystem || hidden {
			continue
		}
		if have := m.Topics[name]; have != nil {
			have.ReadQueueNums += c.ReadQueueNums
			have.WriteQueueNums += c.WriteQueueNums
			continue
		}
		m.Topics[name] = c
	}
	return nil
}

// addGroups adds the consumer groups that users have made at a broker. Their retry queues add up likewise.
func (m *metadata) addGroups(ctx context.Context, t *tool, addr string) error {
	all, err := t.admin.Groups(ctx, addr)
	if err != nil {
		return err
	}
	if m.Groups == nil {
		m.Groups = map[string]*protocol.SubscriptionGroupConfig{}
	}
	for name, c := range all.SubscriptionGroupTable {
		if overview.IsSystemGroup(name) {
			continue
		}
		if have := m.Groups[name]; have != nil {
			have.RetryQueueNums += c.RetryQueueNums
			continue
		}
		m.Groups[name] = c
	}
	return nil
}

// tpsFigures is the traffic of a broker in messages per second.
type tpsFigures struct {
	NormalIn, NormalOut, TransIn, ScheduleIn float64
}

// dayFigures is the traffic of a broker in messages of the day before.
type dayFigures struct {
	NormalIn, NormalOut, TransIn, ScheduleIn int64
}

// named returns the figures under their keys in metrics.json. Any prefix but "" selects the keys of the totals.
func (f tpsFigures) named(prefix string) map[string]float64 {
	if prefix != "" {
		return map[string]float64{
			"totalNormalInTps":   f.NormalIn,
			"totalNormalOutTps":  f.NormalOut,
			"totalTransInTps":    f.TransIn,
			"totalScheduleInTps": f.ScheduleIn,
		}
	}
	return map[string]float64{
		"normalInTps":   f.NormalIn,
		"normalOutTps":  f.NormalOut,
		"transInTps":    f.TransIn,
		"scheduleInTps": f.ScheduleIn,
	}
}

// named returns the figures under their keys in metrics.json.
func (f dayFigures) named() map[string]int64 {
	return map[string]int64{
		"normalOneDayInNum":   f.NormalIn,
		"normalOneDayOutNum":  f.NormalOut,
		"transOneDayInNum":    f.TransIn,
		"scheduleOneDayInNum": f.ScheduleIn,
	}
}

func exportMetrics(f *flags) action {
	cluster := f.need("cluster-name", "c", "`name` of the cluster")
	dir := exportDir(f)
	return func(ctx context.Context, t *tool) (any, error) {
		brokers, err := overview.Nodes(ctx, t.admin, *cluster)
		if err != nil {
			return nil, err
		}

		var tps tpsFigures
		var day dayFigures
		reports := map[string]any{}
		for _, b := range brokers {
			// Slaves have copies of their masters' messages, which must not count twice.
			if b.ID != protocol.MasterID {
				continue
			}
			r, bt, bd, err := brokerMetrics(ctx, t, b)
			if err != nil {
				return nil, err
			}
			reports[b.Name] = r
			tps.NormalIn += bt.NormalIn
			tps.NormalOut += bt.NormalOut
			tps.TransIn += bt.TransIn
			tps.ScheduleIn += bt.ScheduleIn
			day.NormalIn += bd.NormalIn
			day.NormalOut += bd.NormalOut
			day.TransIn += bd.TransIn
			day.ScheduleIn += bd.ScheduleIn
		}

		return export(t, *dir, "metrics.json", map[string]any{
			"evaluateReport": reports,
			"totalData": map[string]any{
				"totalTps":       tps.named("total"),
				"totalOneDayNum": day.named(),
			},
		})
	}
}

// The topics whose traffic does not count as normal, and the names of the statistics of a whole broker.
const (
	topicTransHalf = "RMQ_SYS_TRANS_HALF_TOPIC"
	topicSchedule  = "SCHEDULE_TOPIC_XXXX"
	statBrokerPut  = "BROKER_PUT_NUMS"
	statBrokerGet  = "BROKER_GET_NUMS"
)

// brokerMetrics returns one broker's part of metrics.json, and its figures for the totals.
func brokerMetrics(
	ctx context.Context,
	t *tool,
	b overview.Node,
) (report map[string]any, tps tpsFigures, day dayFigures, err error) {
	info, err := t.admin.RuntimeInfo(ctx, b.Addr)
	if err != nil {
		return nil, tps, day, err
	}
	var m metadata
	topicsErr := m.addTopics(ctx, t, b.Addr, false)
	groupsErr := m.addGroups(ctx, t, b.Addr)
	if err := errors.Join(topicsErr, groupsErr); err != nil {
		return nil, tps, day, err
	}

	stat := func(name, key string) codec.BrokerStatsData {
		s, err := diagnose.Stats(ctx, t.admin, b.Addr, name, key)
		if err != nil {
			// A broker answers with an error if it has counted nothing.
			return codec.BrokerStatsData{}
		}
		return *s
	}
	trans := stat(statTopicPut, topicTransHalf)
	delayed := stat(statTopicPut, topicSchedule)
	put := stat(statBrokerPut, b.Cluster)
	get := stat(statBrokerGet, b.Cluster)

	// The broker's totals include transactional and delayed messages. Normal traffic is the rest.
	putTPS := cmp.Or(put.StatsMinute.TPS, overview.FirstNumber(info["putTps"]))
	tps = tpsFigures{
		NormalIn:   max(putTPS-trans.StatsMinute.TPS-delayed.StatsMinute.TPS, 0),
		NormalOut:  cmp.Or(get.StatsMinute.TPS, overview.FirstNumber(info["getTransferredTps"])),
		TransIn:    trans.StatsMinute.TPS,
		ScheduleIn: delayed.StatsMinute.TPS,
	}
	putYesterday := counter(info, "msgPutTotalTodayMorning") - counter(info, "msgPutTotalYesterdayMorning")
	gotYesterday := counter(info, "msgGetTotalTodayMorning") - counter(info, "msgGetTotalYesterdayMorning")
	day = dayFigures{
		NormalIn:   max(putYesterday-daySum(&trans)-daySum(&delayed), 0),
		NormalOut:  gotYesterday,
		TransIn:    daySum(&trans),
		ScheduleIn: daySum(&delayed),
	}

	return map[string]any{
		"runtimeEnv": map[string]any{},
		"runtimeVersion": map[string]any{
			"rocketmqVersion": info["brokerVersionDesc"],
			"clientInfo":      clientVersions(ctx, t, m.Groups),
		},
		"runtimeQuota": map[string]any{
			"topicSize":          len(m.Topics),
			"groupSize":          len(m.Groups),
			"messageAverageSize": info["putMessageAverageSize"],
			"diskRatio": map[string]string{
				"commitLogDiskRatio":    info["commitLogDiskRatio"],
				"consumeQueueDiskRatio": info["consumeQueueDiskRatio"],
			},
			"tps":       tps.named(""),
			"oneDayNum": day.named(),
		},
	}, tps, day, nil
}

// clientVersions returns the languages and versions of the consumers that are online.
func clientVersions(ctx context.Context, t *tool, groups map[string]*protocol.SubscriptionGroupConfig) []string {
	out := []string{}
	for g := range groups {
		cc, err := t.admin.ConsumerConnection(ctx, g)
		if err != nil {
			if !isOffline(err) {
				t.note("members of consumer group %s: %v", g, err)
			}
			continue
		}
		for _, c := range cc.ConnectionSet {
			version := c.Language + "%" + codec.VersionName(c.Version)
			out = append(out, version)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}
