package broker

import (
	"fmt"
	"maps"
	"strconv"
	"time"

	"rmq/internal/version"
	"rmq/internal/vfs"
	"rmq/message"
	"rmq/remoting/protocol"
	"rmq/replication"
)

// advertised returns the address at which clients reach the broker.
func (b *Broker) advertised() string {
	c := b.conf()
	return c.address(c.BrokerIP1, c.ListenPort)
}

// viewStats answers 315.
func (p *processors) viewStats(x *exchange, h *protocol.ViewBrokerStatsHeader) error {
	minute, hour, day, ok := p.Stats.View(h.StatsName, h.StatsKey)
	if !ok {
		return answerf(protocol.ResponseSystemError, "The stats <%s> <%s> not exist", h.StatsName, h.StatsKey)
	}
	item := func(s Stat) protocol.BrokerStatsItem {
		return protocol.BrokerStatsItem{
			Sum:   s.Sum,
			TPS:   s.TPS,
			AvgPT: s.AvgPT,
		}
	}
	return x.body(protocol.BrokerStatsData{
		StatsMinute: item(minute),
		StatsHour:   item(hour),
		StatsDay:    item(day),
	})
}

// runtimeInfo answers 28. Tools split and parse these texts, so keys and formats are Apache's, and no number is left
// out.
func (p *processors) runtimeInfo(x *exchange, h *protocol.RuntimeInfoHeader) error {
	t := map[string]string{}
	if !h.RoleOnly && !h.ReplicationOnly {
		p.aboutProcess(t)
		p.aboutTraffic(t)
		p.aboutStore(t)
		p.aboutDisks(t)
		p.aboutScrubber(t)
		p.aboutQueues(t)
		p.aboutLiteTopics(t)
	}
	if !h.RoleOnly || !p.leads.Load() {
		maps.Copy(t, replication.Info(p.store))
	}
	if h.ReplicationOnly || !h.RoleOnly {
		// Other nodes send clients of RocketMQ 5 to this port, and the console shows it.
		t["grpcServerPort"] = strconv.Itoa(p.conf().GRPCPort)
	}
	return x.body(protocol.KVTable{Table: t})
}

func decimal(n int64) string {
	return strconv.FormatInt(n, 10)
}

// aboutProcess adds the role, version and age of the process to t, the table of runtimeInfo.
func (p *processors) aboutProcess(t map[string]string) {
	up := p.clock().Sub(p.Stats.Boot)
	t["brokerActive"] = strconv.FormatBool(p.leads.Load())
	t["brokerVersion"] = decimal(protocol.Version)
	t["brokerVersionDesc"] = protocol.VersionName(protocol.Version)
	t["rmqVersion"] = version.String()
	t["bootTimestamp"] = decimal(p.Stats.Boot.UnixMilli())
	hours := int(up.Hours())
	minutes := int(up.Minutes())
	seconds := int(up.Seconds())
	t["runtime"] = fmt.Sprintf("[ %d days, %d hours, %d minutes, %d seconds ]",
		hours/24, hours%24, minutes%60, seconds%60)
	t["startAcceptSendRequestTimeStamp"] = decimal(p.conf().AcceptSendsFrom)
}

// aboutTraffic adds the rates, totals and durations of sends and pulls to t.
func (p *processors) aboutTraffic(t map[string]string) {
	s := p.Stats
	t["putTps"] = s.rateText(func(r rateSample) int64 {
		return r.put
	})
	t["getFoundTps"] = s.rateText(func(r rateSample) int64 {
		return r.found
	})
	t["getMissTps"] = s.rateText(func(r rateSample) int64 {
		return r.miss
	})
	t["getTotalTps"] = s.rateText(func(r rateSample) int64 {
		return r.found + r.miss
	})
	transferred := s.rateText(func(r rateSample) int64 {
		return r.transferred
	})
	t["getTransferredTps"] = transferred
	t["getTransferedTps"] = transferred // the spelling that tools of 4.9 read

	put := s.put.Nums()
	get := s.get.Nums()
	s.mu.Lock()
	m := s.morning
	s.mu.Unlock()
	t["msgPutTotalYesterdayMorning"] = decimal(m.putBefore)
	t["msgPutTotalTodayMorning"] = decimal(m.put)
	t["msgPutTotalTodayNow"] = decimal(put)
	t["msgGetTotalYesterdayMorning"] = decimal(m.getBefore)
	t["msgGetTotalTodayMorning"] = decimal(m.get)
	t["msgGetTotalTodayNow"] = decimal(get)

	t["putMessageTimesTotal"] = decimal(s.put.calls.Load())
	t["putMessageFailedTimes"] = decimal(s.failed.Load())
	t["putMessageSizeTotal"] = decimal(s.put.Size())
	average := float64(s.put.Size()) / float64(max(put, 1))
	t["putMessageAverageSize"] = javaDouble(average)

	took := s.putTook.shown()
	t["putMessageDistributeTime"] = took.String()
	slowestPut := time.Duration(s.putTook.max.Load())
	slowestGet := time.Duration(s.getMax.Load())
	t["putMessageEntireTimeMax"] = decimal(slowestPut.Milliseconds())
	t["getMessageEntireTimeMax"] = decimal(slowestGet.Milliseconds())
	t["putLatency99"] = fmt.Sprintf("%.2f", took.quantile(0.99))
	t["putLatency999"] = fmt.Sprintf("%.2f", took.quantile(0.999))
}

// aboutStore adds the positions of the log and the progress of timed and delayed messages to t.
func (p *processors) aboutStore(t map[string]string) {
	s := p.store.Stats()
	t["commitLogMinOffset"] = decimal(s.Min)
	t["commitLogMaxOffset"] = decimal(s.Visible)
	t["dispatchBehindBytes"] = decimal(max(s.Visible-s.Dispatched, 0))
	t["dispatchMaxBuffer"] = "0" // nothing queues up between log and dispatcher
	t["remainHowManyDataToFlush"] = humanBytes(max(s.Appended-s.Flushed, 0))
	t["remainHowManyDataToCommit"] = humanBytes(max(s.Appended-s.Written, 0))
	t["remainTransientStoreBufferNumbs"] = "0" // there is no such pool, as where transientStorePoolEnable is false

	// Keys for benchmarks, which Apache does not have.
	t["logFlushTimes"] = decimal(s.Flushes)
	t["logWriteTimes"] = decimal(s.Writes)
	t["logPreparedBytes"] = decimal(s.PreparedBytes)
	t["logUnpreparedSegments"] = decimal(s.UnpreparedSegments)
	t["logStalls"] = decimal(s.Stalls)
	t["logOrderViolations"] = decimal(s.OrderViolations) // acknowledged before it was as safe as promised; always 0

	t["pageCacheLockTimeMills"] = "0" // no append holds the lock over I/O
	t["earliestMessageTimeStamp"] = decimal(p.earliest())

	timed := p.timer.Progress()
	waiting := int64(0)
	for _, n := range timed.Waiting {
		waiting += n
	}
	t["timerReadBehind"] = decimal(int64(timed.Late.Seconds()))
	t["timerOffsetBehind"] = decimal(timed.Unread)
	t["timerCongestNum"] = decimal(waiting)
	t["timerEnqueueTps"] = fmt.Sprintf("%.1f", timed.InRate)
	t["timerDequeueTps"] = fmt.Sprintf("%.1f", timed.OutRate)

	for level, at := range p.schedule.Progress() {
		key := "scheduleMessageOffset_" + strconv.Itoa(level)
		t[key] = fmt.Sprintf("%d,%d", at[0], at[1])
	}
}

// oldest caches the store time of the oldest message.
type oldest struct {
	min int64 // the start of the log for which at is valid
	at  int64 // in Unix milliseconds
}

// earliest returns the store time of the oldest message in milliseconds, -1 without any.
func (p *processors) earliest() int64 {
	low := p.store.Min()
	if at := p.storedAt(low); at >= 0 {
		return at
	}
	known := p.oldest.Load()
	if known != nil && known.min == low {
		return known.at
	}

	// The log of a raft group has other entries than messages. The oldest message is the first of some queue.
	first := int64(-1)
	for _, q := range p.store.Queues() {
		from, _, ok := p.store.QueueRange(q.Topic, q.ID)
		if !ok {
			continue
		}
		entries, err := p.store.Entries(q.Topic, q.ID, from, 1)
		if err != nil || len(entries) == 0 {
			continue
		}
		pos := entries[0].Offset
		if pos < low {
			continue
		}
		if first < 0 || pos < first {
			first = pos
		}
	}
	if first < 0 {
		return -1
	}

	at := p.storedAt(first)
	if at >= 0 {
		p.oldest.Store(&oldest{min: low, at: at})
	}
	return at
}

// storedAt returns the store time of the message at a position of the log, -1 if there is none.
func (p *processors) storedAt(pos int64) int64 {
	r, err := p.store.Lookup(pos)
	if r == nil {
		return -1
	}
	defer r.Release()
	at := int64(-1)
	if err == nil {
		r.Each(func(rec []byte) {
			at = message.StoreTime(rec)
		})
	}
	return at
}

// aboutDisks adds the usage of the disks of the log and of the queues to t.
func (p *processors) aboutDisks(t map[string]string) {
	c := p.conf()
	usage, err := p.o.FS.Usage(c.StorePathCommitLog)
	if err != nil {
		p.log.Warn("the disk usage cannot be read", "path", c.StorePathCommitLog, "err", err)
	}
	ratio := javaDouble(usedRatio(usage))
	t["commitLogDiskRatio"] = ratio
	t["commitLogDiskRatio_"+c.StorePathCommitLog] = ratio

	queues, err := p.o.FS.Usage(c.StorePathConsumeQueue)
	if err != nil {
		queues = usage // the directory is created with the first queue
	}
	t["consumeQueueDiskRatio"] = javaDouble(usedRatio(queues))
	t["commitLogDirCapacity"] = fmt.Sprintf("Total : %s, Free : %s.",
		humanBytes(usage.Total), humanBytes(usage.Free))
}

// usedRatio returns the used share of a disk, from 0 to 1. It counts the space for ordinary users, in whole percents
// rounded up, as retention and Apache do.
func usedRatio(u vfs.Usage) float64 {
	used := u.Total - u.Free
	all := used + u.Avail
	if all <= 0 {
		return 0
	}
	percent := (used*100 + all - 1) / all
	return float64(percent) / 100
}

// runtimeQueues has the executors that tools show, by their names in the answer.
var runtimeQueues = map[string]family{
	"send":     familySend,
	"pull":     familyPull,
	"litePull": familyLitePull,
	"query":    familyQuery,
}

// aboutQueues adds the state of the executors' queues to t.
func (p *processors) aboutQueues(t map[string]string) {
	for name, f := range runtimeQueues {
		s := p.queueState(f)
		t[name+"ThreadPoolQueueSize"] = strconv.Itoa(s.Size)
		t[name+"ThreadPoolQueueCapacity"] = strconv.Itoa(s.Capacity)
		t[name+"ThreadPoolQueueHeadWaitTimeMills"] = decimal(s.HeadWait.Milliseconds())
	}
	ends := p.queueState(familyTransaction)
	t["EndTransactionQueueSize"] = strconv.Itoa(ends.Size)
	t["EndTransactionThreadPoolQueueCapacity"] = strconv.Itoa(ends.Capacity)

	// Acknowledgements have no executor of their own: they share that of pulls.
	for _, key := range []string{
		"ackThreadPoolQueueSize",
		"ackThreadPoolQueueCapacity",
		"ackThreadPoolQueueHeadWaitTimeMills",
	} {
		t[key] = "0"
	}
}

// humanBytes writes a size with the units of org.apache.rocketmq.common.MixAll.humanReadableByteCount.
func humanBytes(n int64) string {
	const unit = 1024
	if n < unit {
		return fmt.Sprintf("%d B", n)
	}
	f := float64(n)
	prefix := 0
	for f >= unit && prefix < len("KMGTPE") {
		f /= unit
		prefix++
	}
	return fmt.Sprintf("%.1f %ciB", f, "KMGTPE"[prefix-1])
}

// haStatus answers 907: the state of replication, on a leader with that of its connected peers.
func (p *processors) haStatus(x *exchange, _ *noHeader) error {
	st := p.store.Status()
	info := protocol.HARuntimeInfo{
		Master:                   st.Role == replication.Leader,
		MasterCommitLogMaxOffset: p.store.Max(),
		HAConnectionInfo:         []protocol.HAConnectionInfo{},
	}
	if !info.Master {
		info.HAClientRuntimeInfo.MasterAddr = st.Client // of a group: its leader
		if addr := p.haMaster.Load(); addr != nil {
			info.HAClientRuntimeInfo.MasterAddr = *addr
		}
		info.HAClientRuntimeInfo.MaxOffset = st.Written
		return x.body(info)
	}

	for _, peer := range st.Peers {
		if peer.Quiet < 0 {
			continue // not connected
		}
		if peer.InSync {
			info.InSyncSlaveNums++
		}
		info.HAConnectionInfo = append(info.HAConnectionInfo, protocol.HAConnectionInfo{
			Addr:              peer.Addr,
			SlaveAckOffset:    peer.Written,
			Diff:              peer.LagBytes,
			InSync:            peer.InSync,
			TransferFromWhere: peer.Written,
		})
	}
	return x.body(info)
}

// epochs answers 1007: which node led when, by the epochs of masters or the terms of a raft group.
func (p *processors) epochs(x *exchange, _ *noHeader) error {
	log, ok := p.store.(replication.Chronicle)
	if !ok {
		return answerf(protocol.ResponseSystemError,
			"%s has no epochs: its log is kept without replication", p.conf().node())
	}
	epochs, err := log.Reigns()
	if err != nil {
		return err
	}

	c := p.conf()
	id, _ := p.identity()
	cache := protocol.EpochEntryCache{
		ClusterName: c.BrokerClusterName,
		BrokerName:  c.BrokerName,
		BrokerID:    id,
		MaxOffset:   p.store.Status().Written,
		EpochList:   []protocol.EpochEntry{},
	}
	// An epoch ends where the next one starts. The newest ends with the log.
	for i, e := range epochs {
		end := cache.MaxOffset
		if i+1 < len(epochs) {
			end = epochs[i+1].Start
		}
		entry := protocol.EpochEntry{
			Epoch:       e.Epoch,
			StartOffset: e.Start,
			EndOffset:   end,
		}
		cache.EpochList = append(cache.EpochList, entry)
	}
	return x.body(cache)
}
