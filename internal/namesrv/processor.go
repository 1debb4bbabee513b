package namesrv

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"rmq/internal/base/config"
	"rmq/internal/base/vfs"
	"rmq/internal/disk/bakfile"
	"rmq/internal/server/health"
	"rmq/internal/server/witness"
	"rmq/internal/wire/acl"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/internal/wire/retire"
	"rmq/remoting/protocol"
)

// processor answers one kind of request, on the goroutine that reads c. It returns nil if the answer comes later.
type processor func(n *NameServer, c *remoting.Conn, req *codec.Command) *codec.Command

// parsed makes a processor that decodes the request's header and passes it to f.
func parsed[H any](f func(n *NameServer, c *remoting.Conn, req *codec.Command, h *H) *codec.Command) processor {
	return func(n *NameServer, c *remoting.Conn, req *codec.Command) *codec.Command {
		var h H
		if err := codec.DecodeExt(req, &h); err != nil {
			return refuse(req, err)
		}
		return f(n, c, req, &h)
	}
}

// row describes a kind of request: the right that its sender needs, and its processor.
type row struct {
	right   acl.Right
	process processor
}

// processors are all requests that a name server answers
// (org.apache.rocketmq.namesrv.processor.DefaultRequestProcessor, ClientRequestProcessor).
var processors = map[codec.RequestCode]row{
	codec.RequestRegisterBroker:       {acl.Node, parsed((*NameServer).registerBroker)},
	codec.RequestUnregisterBroker:     {acl.Node, parsed((*NameServer).unregisterBroker)},
	codec.RequestQueryDataVersion:     {acl.Node, parsed((*NameServer).queryDataVersion)},
	codec.RequestBrokerHeartbeat:      {acl.Node, parsed((*NameServer).brokerHeartbeat)},
	codec.RequestPollWitness:          {acl.Node, parsed((*NameServer).pollWitness)},
	codec.RequestClaimTicket:          {acl.Node, parsed((*NameServer).claimTicket)},
	codec.RequestGetNonce:             {acl.Anyone, (*NameServer).answerNonce},
	codec.RequestGetBrokerMemberGroup: {acl.Cluster(acl.Get), parsed((*NameServer).brokerMemberGroup)},

	codec.RequestGetRouteInfoByTopic:           {acl.Topic("topic", acl.Route), parsed((*NameServer).routeInfo)},
	codec.RequestGetBrokerClusterInfo:          {acl.Cluster(acl.Get), (*NameServer).clusterInfo},
	codec.RequestGetAllTopicListFromNameServer: {acl.Cluster(acl.Get | acl.List), (*NameServer).allTopics},
	codec.RequestGetTopicsByCluster:            {acl.Cluster(acl.Get | acl.List), parsed((*NameServer).topicsByCluster)},
	codec.RequestGetSystemTopicListFromNS:      {acl.Cluster(acl.Get | acl.List), (*NameServer).systemTopics},
	codec.RequestGetUnitTopicList:              {acl.Cluster(acl.Get | acl.List), (*NameServer).unitTopics},
	codec.RequestGetHasUnitSubTopicList:        {acl.Cluster(acl.Get | acl.List), (*NameServer).unitSubTopics},
	codec.RequestGetHasUnitSubUnunitTopicList:  {acl.Cluster(acl.Get | acl.List), (*NameServer).ordinaryUnitSubTopics},
	codec.RequestRegisterTopicInNameServer:     {acl.Cluster(acl.Update), parsed((*NameServer).registerTopic)},
	codec.RequestDeleteTopicInNameServer:       {acl.Cluster(acl.Update), parsed((*NameServer).deleteTopic)},
	codec.RequestWipeWritePermOfBroker:         {acl.Cluster(acl.Update), parsed((*NameServer).setWritePerm)},
	codec.RequestAddWritePermOfBroker:          {acl.Cluster(acl.Update), parsed((*NameServer).setWritePerm)},

	codec.RequestAuthCreateUser: {acl.SuperUser, (*NameServer).later},
	codec.RequestAuthUpdateUser: {acl.SuperUser, (*NameServer).later},
	codec.RequestAuthDeleteUser: {acl.SuperUser, (*NameServer).later},
	codec.RequestAuthGetUser:    {acl.Cluster(acl.Get), (*NameServer).answerUsers},
	codec.RequestAuthListUser:   {acl.Cluster(acl.Get), (*NameServer).answerUsers},
	codec.RequestAuthCreateACL:  {acl.SuperUser, (*NameServer).later},
	codec.RequestAuthUpdateACL:  {acl.SuperUser, (*NameServer).later},
	codec.RequestAuthDeleteACL:  {acl.SuperUser, (*NameServer).later},
	codec.RequestAuthGetACL:     {acl.Cluster(acl.Get), (*NameServer).answerUsers},
	codec.RequestCheckACL:       {acl.Explain, (*NameServer).checkACL},
	codec.RequestAuthListACL:    {acl.Cluster(acl.Get), (*NameServer).answerUsers},

	codec.RequestGetHealth:    {acl.Cluster(acl.Get), (*NameServer).answerHealth},
	codec.RequestForgetBroker: {acl.Cluster(acl.Update), parsed((*NameServer).forgetBroker)},

	codec.RequestPutKVConfig:            {acl.Cluster(acl.Update), (*NameServer).later},
	codec.RequestDeleteKVConfig:         {acl.Cluster(acl.Update), (*NameServer).later},
	codec.RequestGetKVConfig:            {acl.Cluster(acl.Get), parsed((*NameServer).kvConfig)},
	codec.RequestGetKVListByNamespace:   {acl.Cluster(acl.Get), parsed((*NameServer).kvList)},
	codec.RequestUpdateNameServerConfig: {acl.Cluster(acl.Update), (*NameServer).later},
	codec.RequestGetNameServerConfig:    {acl.Cluster(acl.Get), parsed((*NameServer).config)},
}

// SupportedCodes lists the requests that a name server answers, in no order.
func SupportedCodes() []codec.RequestCode {
	return slices.Collect(maps.Keys(processors))
}

// Rights returns the right that is needed for each request that a name server answers.
func Rights() map[codec.RequestCode]acl.Right {
	all := map[codec.RequestCode]acl.Right{}
	for code, r := range processors {
		all[code] = r.right
	}
	return all
}

func (n *NameServer) unsupported(_ *remoting.Conn, req *codec.Command) *codec.Command {
	remark := fmt.Sprintf("request type %d not supported", req.Code)
	return codec.NewResponse(req, protocol.ResponseRequestCodeNotSupported, remark)
}

// refuse answers SYSTEM_ERROR. Tools and clients expect that code for every error that has none of its own.
func refuse(req *codec.Command, err error) *codec.Command {
	return codec.NewResponse(req, protocol.ResponseSystemError, err.Error())
}

// succeed answers SUCCESS with header fields and a body. Both may be nil.
func succeed(req *codec.Command, header, body any) *codec.Command {
	resp := codec.NewResponse(req, protocol.ResponseSuccess, "")
	if header != nil {
		codec.EncodeExt(resp, header)
	}
	if body != nil {
		resp.Body = codec.EncodeBody(body)
	}
	return resp
}

// session is the state of a connection. Only the connection's reader uses it.
type session struct {
	peer peer
	user acl.Session
	// audit logs the current request with its answer; nil: it is not logged.
	audit func(resp *codec.Command)
}

// peer is the kind of program at the other end of a connection, or 0 while that is unknown.
type peer int

const (
	aBroker peer = iota + 1 // brokers depend on the connection
	aTool                   // it has requested the cluster info, which no producer or consumer does
)

// peerOf returns the place in which the session of c keeps the kind of its peer.
func peerOf(c *remoting.Conn) *peer {
	return &c.State().(*session).peer
}

// heardOf marks c as the connection of a broker, so that closing it removes the broker.
func heardOf(c *remoting.Conn) {
	*peerOf(c) = aBroker
}

// maxTimeoutMillis bounds the heartbeat timeout that a broker may choose: a day.
const maxTimeoutMillis = 24 * 60 * 60 * 1000

func (n *NameServer) registerBroker(
	c *remoting.Conn,
	req *codec.Command,
	h *codec.RegisterBrokerHeader,
) *codec.Command {
	if h.BrokerName == "" || h.BrokerAddr == "" || h.ClusterName == "" {
		return refuse(req, errors.New("brokerName, brokerAddr and clusterName must not be empty"))
	}
	if h.BodyCRC32 != 0 && h.BodyCRC32 != codec.BodyCRC(req.Body) {
		return refuse(req, errors.New("crc32 not match"))
	}
	body, err := codec.DecodeRegisterBroker(req.Body, req.Version, h.Compressed)
	if err != nil {
		return refuse(req, err)
	}

	cfg := n.settings.Load().Get()
	r := Registration{
		Cluster:      h.ClusterName,
		Name:         h.BrokerName,
		ID:           h.BrokerID,
		Addr:         h.BrokerAddr,
		HAAddr:       h.HAServerAddr,
		External:     h.ExternalAddress,
		Zone:         h.ZoneName,
		ActingMaster: h.EnableActingMaster,
		Topics:       &body.TopicConfigSerializeWrapper,
		Owner:        c,
		storesPerm:   req.GetString(retire.ExtStored) == "true",
		retired:      req.GetString(retire.ExtRetired) != "false",
		Exhaustive:   cfg.DeleteTopics && (h.Partial == nil || !*h.Partial),
		Forwards:     h.WriteForwarding != nil && *h.WriteForwarding,
		Member:       h.WriteForwarding != nil,
		audience:     audienceOf(req, h),
		anyID:        req.GetString(witness.ExtAnyID) == "true",
	}
	if h.HeartbeatTimeoutMillis != nil {
		// The broker chooses the value: without the bounds it could overflow a Duration.
		millis := min(max(*h.HeartbeatTimeoutMillis, 0), maxTimeoutMillis)
		r.Timeout = time.Duration(millis) * time.Millisecond
	}
	heardOf(c)
	master, err := n.routes.Register(&r)
	if err != nil {
		return refuse(req, err)
	}

	var order any
	table := n.kv.Namespace(OrderNamespace)
	if cfg.ReturnOrderTopics && len(table) > 0 {
		order = &codec.KVTable{Table: table}
	}
	header := &codec.RegisterBrokerResponse{
		HAServerAddr:    master.HAAddr,
		MasterAddr:      master.Addr,
		WriteForwarding: h.WriteForwarding,
	}
	if cfg.ExternalListenPort != 0 {
		header.ExternalAddress = h.ExternalAddress
	}
	return succeed(req, header, order)
}

func (n *NameServer) unregisterBroker(
	_ *remoting.Conn,
	req *codec.Command,
	h *codec.BrokerHeader,
) *codec.Command {
	n.routes.unregister(brokerKey{h.BrokerName, h.BrokerAddr}, req.GetString(retire.ExtRetired) == "true")
	return succeed(req, nil, nil)
}

func (n *NameServer) queryDataVersion(
	c *remoting.Conn,
	req *codec.Command,
	h *codec.BrokerHeader,
) *codec.Command {
	var theirs protocol.DataVersion
	if err := codec.DecodeBody(req.Body, &theirs); err != nil {
		return refuse(req, err)
	}
	heardOf(c)
	ours, ok := n.routes.DataVersion(h.BrokerName, h.BrokerAddr, c)
	if !ok {
		// The broker is unknown here. "Changed" makes it register in full.
		return succeed(req, &codec.QueryDataVersionResponse{Changed: true}, nil)
	}
	header := &codec.QueryDataVersionResponse{Changed: ours != theirs}
	return succeed(req, header, &ours)
}

func (n *NameServer) brokerHeartbeat(
	c *remoting.Conn,
	req *codec.Command,
	h *codec.BrokerHeartbeatHeader,
) *codec.Command {
	heardOf(c)
	if req.GetString(health.ExtNameTaken) == "true" {
		n.routes.contend(c, health.Departed{Cluster: h.ClusterName, Broker: h.BrokerName, Addr: h.BrokerAddr})
	}
	n.routes.Heartbeat(h.BrokerName, h.BrokerAddr, c)
	return succeed(req, nil, nil)
}

func (n *NameServer) brokerMemberGroup(
	c *remoting.Conn,
	req *codec.Command,
	h *codec.GetBrokerMemberGroupHeader,
) *codec.Command {
	group := n.routes.MemberGroup(h.ClusterName, h.BrokerName)
	if isExternal(c) {
		group.BrokerAddrs = n.routes.externalAddrs(group.BrokerName, group.BrokerAddrs)
	}
	body := &codec.GetBrokerMemberGroupResponseBody{BrokerMemberGroup: *group}
	return succeed(req, nil, body)
}

func (n *NameServer) routeInfo(
	c *remoting.Conn,
	req *codec.Command,
	h *codec.GetRouteInfoHeader,
) *codec.Command {
	if time.Now().Before(n.ready) {
		return refuse(req, errors.New("name server not ready"))
	}
	route, ok := n.routes.Route(h.Topic)
	if !ok && n.missing != nil && *peerOf(c) != aTool {
		n.missing(h.Topic)
		route, ok = n.routes.Route(h.Topic)
	}
	if !ok {
		remark := "No topic route info in name server for the topic: " + h.Topic
		return codec.NewResponse(req, protocol.ResponseTopicNotExist, remark)
	}
	if n.settings.Load().Get().OrderMessages {
		route.OrderTopicConf, _ = n.kv.Get(OrderNamespace, h.Topic)
	}

	if h.ZoneMode != nil && *h.ZoneMode && strings.TrimSpace(h.ZoneName) != "" {
		keepZone(&route, h.ZoneName)
	}

	// Tools get no ways: consoles look up each broker of a route in the cluster info, and fail if one is missing.
	followsLeader := h.FollowsLeader != nil && *h.FollowsLeader
	if route.OrderTopicConf == "" && *peerOf(c) != aTool && !followsLeader {
		n.routes.addWays(h.Topic, &route)
		if req.Language == codec.Go {
			onlyWays(&route)
		}
	}

	// Translate last: ways are chosen by internal addresses.
	if isExternal(c) {
		for i := range route.BrokerDatas {
			n.routes.translate(&route.BrokerDatas[i], h.InternalAddrs != nil && *h.InternalAddrs)
		}
	}
	return succeed(req, nil, &route)
}

func (n *NameServer) clusterInfo(c *remoting.Conn, req *codec.Command) *codec.Command {
	if p := peerOf(c); *p == 0 {
		*p = aTool
	}
	info := n.routes.ClusterInfo()
	if isExternal(c) {
		for name, b := range info.BrokerAddrTable {
			n.routes.translate(&b, req.GetString(codec.ExtInternalAddrs) == "true")
			info.BrokerAddrTable[name] = b
		}
	}
	return succeed(req, nil, info)
}

// list answers with topics, unless the configuration forbids listing them.
func list(req *codec.Command, allowed bool, topics func() []string) *codec.Command {
	if !allowed {
		return refuse(req, errors.New("disable"))
	}
	return succeed(req, nil, &codec.TopicList{TopicList: topics()})
}

func (n *NameServer) allTopics(_ *remoting.Conn, req *codec.Command) *codec.Command {
	cfg := n.settings.Load().Get()
	return list(req, cfg.AllTopicList, n.routes.Topics)
}

func (n *NameServer) topicsByCluster(
	_ *remoting.Conn,
	req *codec.Command,
	h *codec.GetTopicsByClusterHeader,
) *codec.Command {
	cfg := n.settings.Load().Get()
	return list(req, cfg.TopicList, func() []string {
		return n.routes.TopicsOfCluster(h.Cluster)
	})
}

func (n *NameServer) systemTopics(c *remoting.Conn, req *codec.Command) *codec.Command {
	names, addr := n.routes.systemTopics(isExternal(c))
	return succeed(req, nil, &codec.TopicList{BrokerAddr: addr, TopicList: names})
}

func (n *NameServer) unitTopics(_ *remoting.Conn, req *codec.Command) *codec.Command {
	cfg := n.settings.Load().Get()
	return list(req, cfg.TopicList, n.routes.UnitTopics)
}

func (n *NameServer) unitSubTopics(_ *remoting.Conn, req *codec.Command) *codec.Command {
	cfg := n.settings.Load().Get()
	return list(req, cfg.TopicList, func() []string {
		return n.routes.UnitSubTopics(false)
	})
}

func (n *NameServer) ordinaryUnitSubTopics(_ *remoting.Conn, req *codec.Command) *codec.Command {
	cfg := n.settings.Load().Get()
	return list(req, cfg.TopicList, func() []string {
		return n.routes.UnitSubTopics(true)
	})
}

func (n *NameServer) registerTopic(
	c *remoting.Conn,
	req *codec.Command,
	h *codec.TopicHeader,
) *codec.Command {
	var route protocol.TopicRouteData
	if len(req.Body) > 0 {
		if err := codec.DecodeBody(req.Body, &route); err != nil {
			return refuse(req, err)
		}
	}
	n.routes.RegisterTopic(h.Topic, route.QueueDatas)
	n.log.Info("topic registered",
		"topic", h.Topic, "brokers", len(route.QueueDatas), "by", c.RemoteAddr())
	return succeed(req, nil, nil)
}

func (n *NameServer) deleteTopic(
	c *remoting.Conn,
	req *codec.Command,
	h *codec.DeleteTopicInNameServerHeader,
) *codec.Command {
	// Only rmq's tools name a broker.
	if name := req.GetString("brokerName"); name != "" {
		n.routes.deleteQueues(h.Topic, name)
		n.log.Info("topic deleted", "topic", h.Topic, "broker", name, "by", c.RemoteAddr())
		return succeed(req, nil, nil)
	}
	n.routes.DeleteTopic(h.Topic, h.ClusterName)
	n.log.Info("topic deleted",
		"topic", h.Topic, "cluster", h.ClusterName, "by", c.RemoteAddr())
	return succeed(req, nil, nil)
}

// kvChange parses a PUT_KV_CONFIG or DELETE_KV_CONFIG.
func kvChange(req *codec.Command) (KVChange, error) {
	if codec.RequestCode(req.Code) == codec.RequestDeleteKVConfig {
		var h codec.KVConfigHeader
		err := codec.DecodeExt(req, &h)
		return KVChange{
			Namespace: h.Namespace,
			Key:       h.Key,
			Delete:    true,
		}, err
	}
	var h codec.PutKVConfigHeader
	err := codec.DecodeExt(req, &h)
	return KVChange{
		Namespace: h.Namespace,
		Key:       h.Key,
		Value:     h.Value,
	}, err
}

func (n *NameServer) kvConfig(
	_ *remoting.Conn,
	req *codec.Command,
	h *codec.KVConfigHeader,
) *codec.Command {
	value, ok := n.kv.Get(h.Namespace, h.Key)
	if !ok {
		remark := fmt.Sprintf("No config item, Namespace: %s Key: %s", h.Namespace, h.Key)
		return codec.NewResponse(req, protocol.ResponseQueryNotFound, remark)
	}
	return succeed(req, &codec.GetKVConfigResponse{Value: value}, nil)
}

func (n *NameServer) kvList(
	_ *remoting.Conn,
	req *codec.Command,
	h *codec.GetKVListHeader,
) *codec.Command {
	table := n.kv.Namespace(h.Namespace)
	if table == nil {
		remark := "No config item, Namespace: " + h.Namespace
		return codec.NewResponse(req, protocol.ResponseQueryNotFound, remark)
	}
	return succeed(req, nil, &codec.KVTable{Table: table})
}

// config answers with all keys as properties.
func (n *NameServer) config(
	_ *remoting.Conn,
	req *codec.Command,
	h *codec.ConfigHeader,
) *codec.Command {
	resp := codec.NewResponse(req, protocol.ResponseSuccess, "")
	resp.Body = n.settings.Load().AppendText(nil, h.Origins)
	return resp
}

// updateConfig changes the configuration and its file.
func (n *NameServer) updateConfig(j job) *codec.Command {
	if len(j.req.Body) == 0 {
		return succeed(j.req, nil, nil)
	}
	by := j.conn.RemoteAddr().String()
	origin := config.Origin("UPDATE_NAMESRV_CONFIG by " + by)
	settings, err := config.TextSettings(origin, j.req.Body)
	if err != nil {
		return refuse(j.req, err)
	}

	n.configuring.Lock()
	defer n.configuring.Unlock()
	next, changes, notices, err := n.settings.Load().Update(settings)
	if err == nil {
		err = n.mayAdopt(next)
	}
	if errors.Is(err, config.ErrDenied) {
		remark := "Can not update config in black list: " + err.Error()
		return codec.NewResponse(j.req, protocol.ResponseNoPermission, remark)
	}
	if err != nil {
		n.log.Warn("configuration not changed", "by", by, "err", err)
		return refuse(j.req, err)
	}
	if err := n.users.guard.CheckConfig(j.req, changes); err != nil {
		return codec.NewResponse(j.req, protocol.ResponseNoPermission, err.Error())
	}

	remarks := make([]string, 0, len(notices)+1)
	for _, notice := range notices {
		remarks = append(remarks, notice.Key+": "+notice.Text)
	}
	// If the file cannot be written, the change still applies until the process ends. The remark warns the operator.
	if err := rewrite(n.fs, n.configFile, changes); err != nil {
		remark := fmt.Sprintf("changed until the name server stops: %s cannot be changed: %s", n.configFile, err)
		remarks = append(remarks, remark)
	}
	for _, r := range remarks {
		n.log.Warn("configuration", "notice", r)
	}

	n.adopt(by, next, changes)
	return codec.NewResponse(j.req, protocol.ResponseSuccess, strings.Join(remarks, "; "))
}

// Reload applies the live keys of next, a configuration that was read again.
func (n *NameServer) Reload(next *Settings) error {
	n.configuring.Lock()
	defer n.configuring.Unlock()
	now, changes, waiting, err := n.settings.Load().Reload(next)
	if err == nil {
		err = n.mayAdopt(now)
	}
	if err != nil {
		return err
	}

	for _, c := range waiting {
		c = c.Shown()
		n.log.Warn("a changed key waits for the next start",
			"key", c.Key, "in force", c.Old, "configured", c.New)
	}
	n.adopt("reload", now, changes)
	return nil
}

// mayAdopt returns an error if next turns authentication on without a super user or without credentials for nodes.
func (n *NameServer) mayAdopt(next *Settings) error {
	current := n.settings.Load().Get()
	return next.Get().CheckStart(&current.AccessConfig, n.users.Table())
}

// adopt makes next the current settings and logs the changes. The caller holds configuring.
func (n *NameServer) adopt(by string, next *Settings, changes []config.Change) {
	n.settings.Store(next)
	c := next.Get()
	n.server.Limit(remoting.ClientLimits{Conns: c.MaxConns, Requests: c.MaxRequests})
	for _, change := range changes {
		change = change.Shown()
		n.log.Info("configuration changed",
			"by", by, "key", change.Key, "old", change.Old, "new", change.New)
	}
	n.users.enforce()
	if n.changed != nil {
		n.changed(c)
	}
}

// rewrite writes changes into a property file. The previous version becomes its .bak.
func rewrite(fsys vfs.FS, name string, changes []config.Change) error {
	if len(changes) == 0 {
		return nil
	}

	// A file that does not exist yet counts as empty.
	var text []byte
	f, err := fsys.OpenFile(name, os.O_RDONLY, 0)
	if err == nil {
		info, statErr := f.Stat()
		if err = statErr; err == nil {
			text = make([]byte, info.Size())
			var n int
			if n, err = f.ReadAt(text, 0); n == len(text) {
				err = nil
			}
		}
		err = errors.Join(err, f.Close())
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	text, err = config.Rewrite(text, changes)
	if err != nil {
		return fmt.Errorf("change %s: %w", name, err)
	}
	return bakfile.Save(fsys, name, text)
}
