package reconfig

import (
	"errors"
	"strings"

	"rmq/internal/base/config"
	"rmq/internal/broker/core/reject"
	"rmq/internal/broker/core/rpc"
	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// fixedConfig lists keys that cannot be configured here. They are reported because stock tools fail without them
// (org.apache.rocketmq.tools.command.export.ExportConfigsCommand of 4.9).
var fixedConfig = [][2]string{{"filterServerNums", "0"}}

// brokerConfig answers 26: all keys as a property file.
func (svc *Service) brokerConfig(x *rpc.Exchange, h *codec.ConfigHeader) error {
	// The standing first, so that the keys are at least as new.
	if svc.Conf().FromNode(x.Req) {
		codec.EncodeExt(x.Resp, svc.standing())
	}
	x.Resp.Body = svc.Settings.Load().AppendText(nil, h.Origins)
	for _, kv := range fixedConfig {
		x.Resp.Body = config.AppendProperty(x.Resp.Body, kv[0], kv[1])
	}
	version := codec.EncodeBody(svc.configVersion.Load())
	return x.Ext(codec.GetBrokerConfigResponse{Version: string(version)})
}

// updateBrokerConfig answers 25: it changes live keys, all or none. The remark of the answer carries the notices
// about the change.
func (svc *Service) updateBrokerConfig(x *rpc.Exchange, _ *rpc.NoHeader) error {
	origin := config.Origin("request of " + x.Conn.RemoteAddr().String())
	settings, err := config.TextSettings(origin, x.Req.Body)
	if err != nil {
		return reject.Errorf(protocol.ResponseSystemError, "%s", err)
	}

	remarks, err := svc.changeConfig(x, settings)
	var members string
	complete := true
	if err == nil {
		// Share the settings even if nothing changed here: another member may differ.
		relayed := x.Req.GetString(rpc.ExtRelayed) != ""
		members, complete = svc.share(settings, relayed)
	}

	// The report on the other members always goes to the caller, but to the log only if the change is incomplete.
	if !complete {
		remarks = append(remarks, members)
	}
	for _, r := range remarks {
		svc.Log.Warn("configuration", "notice", r)
	}
	if complete && members != "" {
		remarks = append(remarks, members)
	}
	x.Resp.SetRemark(strings.Join(remarks, "; "))
	return err
}

// changeConfig checks settings and the sender's right to change them, then applies them on this node.
func (svc *Service) changeConfig(x *rpc.Exchange, settings []config.Setting) (remarks []string, err error) {
	svc.configuring.Lock()
	defer svc.configuring.Unlock()

	next, changes, notices, err := svc.Settings.Load().Update(settings)
	if errors.Is(err, config.ErrDenied) {
		return nil, reject.Errorf(protocol.ResponseNoPermission, "Can not update config in black list: %s", err)
	}
	if err != nil {
		return nil, reject.Errorf(protocol.ResponseSystemError, "%s", err)
	}
	if err := svc.meta.OwnGuard().CheckConfig(x.Req, changes); err != nil {
		return nil, reject.Errorf(protocol.ResponseNoPermission, "%s", err)
	}

	// A request that goes to all replicas decides anew what they require.
	if svc.Conf().FailsOver() || svc.Conf().FromNode(x.Req) {
		for _, s := range settings {
			svc.admission.require(sharedKeys()[s.Key], "false", "")
		}
		defer svc.Admit()
	}

	for _, n := range notices {
		remarks = append(remarks, n.Key+": "+n.Text)
	}
	if len(changes) == 0 {
		return remarks, nil
	}

	by := x.Conn.RemoteAddr().String()
	remark, err := svc.putInForce(by, next, changes)
	if remark != "" {
		remarks = append(remarks, remark)
	}
	return remarks, err
}
