package monitor

import (
	"fmt"
	"maps"
	"strconv"
	"time"

	"rmq/internal/base/version"
	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/broker/core/stats"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// viewStats answers 315.
func (svc *Service) viewStats(x *rpc.Exchange, h *codec.ViewBrokerStatsHeader) error {
	minute, hour, day, ok := svc.Stats.View(h.StatsName, h.StatsKey)
	if !ok {
		return reject.Errorf(protocol.ResponseSystemError, "The stats <%s> <%s> not exist", h.StatsName, h.StatsKey)
	}
	item := func(s stats.Stat) codec.BrokerStatsItem {
		return codec.BrokerStatsItem{
			Sum:   s.Sum,
			TPS:   s.TPS,
			AvgPT: s.AvgPT,
		}
	}
	return x.Body(codec.BrokerStatsData{
		StatsMinute: item(minute),
		StatsHour:   item(hour),
		StatsDay:    item(day),
	})
}

// runtimeInfo answers 28. Tools split and parse these texts, so keys and formats are Apache's, and no number is left
// out.
func (svc *Service) runtimeInfo(x *rpc.Exchange, h *codec.RuntimeInfoHeader) error {
	t := map[string]string{}
	if !h.RoleOnly && !h.ReplicationOnly {
		svc.aboutProcess(t)
		svc.aboutTraffic(t)
		svc.aboutStore(t)
		svc.aboutDisks(t)
		svc.aboutQueues(t)
		svc.DescribeAll(t)
	}
	if !h.RoleOnly || !svc.lead.Leads() {
		maps.Copy(t, svc.lead.Info())
		svc.lead.Failover().AddTo(t)
	}
	if h.ReplicationOnly {
		svc.Register.AddClaim(t)
	}
	if h.ReplicationOnly || !h.RoleOnly {
		// Other nodes send clients of RocketMQ 5 to this port, and the console shows it.
		t["grpcServerPort"] = strconv.Itoa(svc.Conf().GRPCPort)
	}
	return x.Body(codec.KVTable{Table: t})
}

func decimal(n int64) string {
	return strconv.FormatInt(n, 10)
}

// aboutProcess adds the role, version and age of the process to t, the table of runtimeInfo.
func (svc *Service) aboutProcess(t map[string]string) {
	up := svc.Clock().Sub(svc.Stats.Boot)
	t["brokerActive"] = strconv.FormatBool(svc.lead.Leads())
	t["brokerVersion"] = decimal(codec.Version)
	t["brokerVersionDesc"] = codec.VersionName(codec.Version)
	t["rmqVersion"] = version.String()
	t["bootTimestamp"] = decimal(svc.Stats.Boot.UnixMilli())
	hours := int(up.Hours())
	minutes := int(up.Minutes())
	seconds := int(up.Seconds())
	t["runtime"] = fmt.Sprintf("[ %d days, %d hours, %d minutes, %d seconds ]",
		hours/24, hours%24, minutes%60, seconds%60)
	t["startAcceptSendRequestTimeStamp"] = decimal(svc.Conf().AcceptSendsFrom)
}

// aboutTraffic adds the rates, totals and durations of sends and pulls to t.
func (svc *Service) aboutTraffic(t map[string]string) {
	s := svc.Stats
	t["putTps"] = s.RateText(func(r stats.RateSample) int64 {
		return r.Put
	})
	t["getFoundTps"] = s.RateText(func(r stats.RateSample) int64 {
		return r.Found
	})
	t["getMissTps"] = s.RateText(func(r stats.RateSample) int64 {
		return r.Miss
	})
	t["getTotalTps"] = s.RateText(func(r stats.RateSample) int64 {
		return r.Found + r.Miss
	})
	transferred := s.RateText(func(r stats.RateSample) int64 {
		return r.Transferred
	})
	t["getTransferredTps"] = transferred
	t["getTransferedTps"] = transferred // the spelling that tools of 4.9 read

	put := s.Put.Nums()
	get := s.Get.Nums()
	s.Mu.Lock()
	m := s.Morning
	s.Mu.Unlock()
	t["msgPutTotalYesterdayMorning"] = decimal(m.PutBefore)
	t["msgPutTotalTodayMorning"] = decimal(m.Put)
	t["msgPutTotalTodayNow"] = decimal(put)
	t["msgGetTotalYesterdayMorning"] = decimal(m.GetBefore)
	t["msgGetTotalTodayMorning"] = decimal(m.Get)
	t["msgGetTotalTodayNow"] = decimal(get)

	t["putMessageTimesTotal"] = decimal(s.Put.Calls.Load())
	t["putMessageFailedTimes"] = decimal(s.Failed.Load())
	t["putMessageSizeTotal"] = decimal(s.Put.Size())
	average := float64(s.Put.Size()) / float64(max(put, 1))
	t["putMessageAverageSize"] = stats.JavaDouble(average)

	took := s.PutTook.Shown()
	t["putMessageDistributeTime"] = took.String()
	slowestPut := time.Duration(s.PutTook.Max.Load())
	slowestGet := time.Duration(s.GetMax.Load())
	t["putMessageEntireTimeMax"] = decimal(slowestPut.Milliseconds())
	t["getMessageEntireTimeMax"] = decimal(slowestGet.Milliseconds())
	t["putLatency99"] = fmt.Sprintf("%.2f", took.Quantile(0.99))
	t["putLatency999"] = fmt.Sprintf("%.2f", took.Quantile(0.999))
}

// aboutStore adds the positions of the log and the progress of timed and delayed messages to t.
func (svc *Service) aboutStore(t map[string]string) {
	s := svc.store.Stats()
	t["commitLogMinOffset"] = decimal(s.Min)
	t["commitLogMaxOffset"] = decimal(s.Visible)
	t["dispatchBehindBytes"] = decimal(max(s.Visible-s.Dispatched, 0))
	t["dispatchMaxBuffer"] = "0" // nothing queues up between log and dispatcher
	t["remainHowManyDataToFlush"] = stats.HumanBytes(max(s.Appended-s.Flushed, 0))
	t["remainHowManyDataToCommit"] = stats.HumanBytes(max(s.Appended-s.Written, 0))
	t["remainTransientStoreBufferNumbs"] = "0" // there is no such pool, as where transientStorePoolEnable is false

	// Keys for benchmarks, which Apache does not have.
	t["logFlushTimes"] = decimal(s.Flushes)
	t["logWriteTimes"] = decimal(s.Writes)
	t["logPreparedBytes"] = decimal(s.PreparedBytes)
	t["logUnpreparedSegments"] = decimal(s.UnpreparedSegments)
	recovery := svc.store.Recovery()
	t["logReplayedBytes"] = decimal(max(recovery.End-recovery.Scanned, recovery.Replayed))
	t["logStalls"] = decimal(s.Stalls)
	t["logOrderViolations"] = decimal(s.OrderViolations) // acknowledged before it was as safe as promised; always 0

	t["pageCacheLockTimeMills"] = "0" // no append holds the lock over I/O
	t["earliestMessageTimeStamp"] = decimal(svc.store.Earliest())
}

// aboutDisks adds the usage of the disks of the log and of the queues to t.
func (svc *Service) aboutDisks(t map[string]string) {
	c := svc.Conf()
	usage, err := svc.FS.Usage(c.StorePathCommitLog)
	if err != nil {
		svc.Log.Warn("the disk usage cannot be read", "path", c.StorePathCommitLog, "err", err)
	}
	ratio := stats.JavaDouble(msgstore.UsedRatio(usage))
	t["commitLogDiskRatio"] = ratio
	t["commitLogDiskRatio_"+c.StorePathCommitLog] = ratio

	queues, err := svc.FS.Usage(c.StorePathConsumeQueue)
	if err != nil {
		queues = usage // the directory is created with the first queue
	}
	t["consumeQueueDiskRatio"] = stats.JavaDouble(msgstore.UsedRatio(queues))
	t["commitLogDirCapacity"] = fmt.Sprintf("Total : %s, Free : %s.",
		stats.HumanBytes(usage.Total), stats.HumanBytes(usage.Free))
}

// runtimeQueues has the executors that tools show, by their names in the answer.
var runtimeQueues = map[string]rpc.Family{
	"send":     rpc.FamilySend,
	"pull":     rpc.FamilyPull,
	"litePull": rpc.FamilyLitePull,
	"query":    rpc.FamilyQuery,
	"ack":      rpc.FamilyAck,
}

// aboutQueues adds the state of the executors' queues to t.
func (svc *Service) aboutQueues(t map[string]string) {
	for name, f := range runtimeQueues {
		s := svc.Mux.QueueState(f)
		t[name+"ThreadPoolQueueSize"] = strconv.Itoa(s.Size)
		t[name+"ThreadPoolQueueCapacity"] = strconv.Itoa(s.Capacity)
		t[name+"ThreadPoolQueueHeadWaitTimeMills"] = decimal(s.HeadWait.Milliseconds())
	}
	ends := svc.Mux.QueueState(rpc.FamilyTransaction)
	t["EndTransactionQueueSize"] = strconv.Itoa(ends.Size)
	t["EndTransactionThreadPoolQueueCapacity"] = strconv.Itoa(ends.Capacity)
}

// haStatus answers 907: the state of replication, on a leader with that of its connected peers.
func (svc *Service) haStatus(x *rpc.Exchange, _ *rpc.NoHeader) error {
	st := svc.lead.LogRole()
	info := codec.HARuntimeInfo{
		Master:                   st.IsLeader(),
		MasterCommitLogMaxOffset: svc.store.Max(),
		HAConnectionInfo:         []codec.HAConnectionInfo{},
	}
	if !info.Master {
		info.HAClientRuntimeInfo.MasterAddr = st.LeaderAddr // of a group: its leader
		if addr := svc.Slave.HAMaster.Load(); addr != nil {
			info.HAClientRuntimeInfo.MasterAddr = *addr
		}
		info.HAClientRuntimeInfo.MaxOffset = svc.lead.Written()
		return x.Body(info)
	}

	for _, peer := range svc.lead.Peers() {
		if peer.Quiet < 0 {
			continue // not connected
		}
		if peer.InSync {
			info.InSyncSlaveNums++
		}
		info.HAConnectionInfo = append(info.HAConnectionInfo, codec.HAConnectionInfo{
			Addr:              peer.Addr,
			SlaveAckOffset:    peer.Written,
			Diff:              peer.LagBytes,
			InSync:            peer.InSync,
			TransferFromWhere: peer.Written,
		})
	}
	return x.Body(info)
}

// epochs answers 1007: which node led when, by the epochs of masters or the terms of a raft group.
func (svc *Service) epochs(x *rpc.Exchange, _ *rpc.NoHeader) error {
	log := svc.lead.Can.Chronicle
	if log == nil {
		return reject.Errorf(protocol.ResponseSystemError,
			"%s has no epochs: its log is kept without replication", svc.Conf().NodeName())
	}
	epochs, err := log.Reigns()
	if err != nil {
		return err
	}

	c := svc.Conf()
	id, _ := svc.Register.Identity()
	cache := codec.EpochEntryCache{
		ClusterName: c.BrokerClusterName,
		BrokerName:  c.BrokerName,
		BrokerID:    id,
		MaxOffset:   svc.lead.Written(),
		EpochList:   []codec.EpochEntry{},
	}
	// An epoch ends where the next one starts. The newest ends with the log.
	for i, e := range epochs {
		end := cache.MaxOffset
		if i+1 < len(epochs) {
			end = epochs[i+1].Start
		}
		entry := codec.EpochEntry{
			Epoch:       e.Epoch,
			StartOffset: e.Start,
			EndOffset:   end,
		}
		cache.EpochList = append(cache.EpochList, entry)
	}
	return x.Body(cache)
}

// RuntimeInfoRight lets every user ask for the leader, as clients do.
var RuntimeInfoRight = acl.From(func(needs []acl.Need, req *codec.Command) ([]acl.Need, error) {
	var h codec.RuntimeInfoHeader
	if err := codec.DecodeExt(req, &h); err != nil {
		return needs, err
	}
	if h.RoleOnly || h.ReplicationOnly {
		return needs, nil
	}
	return acl.Cluster(acl.Get).Needs(needs, req)
})
