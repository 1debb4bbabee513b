package acl

import (
	"cmp"
	"log/slog"
	"net/netip"
	"slices"
	"strings"

	"rmq/internal/wire/codec"
	"rmq/remoting/protocol"
)

// An audit line has at most auditValueBytes of one value, and auditBodyBytes of a body.
const (
	auditValueBytes = 128
	auditBodyBytes  = 1024
)

// unaudited lists parts of field names. An audit line omits such fields: they may hold secrets, or random text.
var unaudited = []string{"secret", "password", "token", "signature", "nonce", "credential", "accesskey"}

// Audit records the sender, the address and the header of the request that was checked last, without secrets. Call it
// before the request takes effect, because the request may end access control.
//
// It returns a function that logs the record with the response; pass nil if the response comes later. For requests that
// change nothing, Audit returns nil.
func (s *Session) Audit(
	log *slog.Logger,
	right *Right,
	from netip.AddrPort,
	req *codec.Command,
) func(resp *codec.Command) {
	if right.who != aUser {
		return nil
	}
	needs, err := s.find(right, req)
	if err != nil || !slices.ContainsFunc(needs, Need.Changes) {
		return nil
	}

	args := []any{
		"request", codec.RequestCode(req.Code).String(),
		"user", short(cmp.Or(s.User(), "none")),
		"peer", from,
	}
	// The sender chooses the keys as well as the values, so both are shortened.
	for _, f := range req.Ext {
		name := strings.ToLower(string(f.Key))
		secret := slices.ContainsFunc(unaudited, func(part string) bool {
			return strings.Contains(name, part)
		})
		if !secret {
			key := "ext." + short(string(f.Key))
			args = append(args, key, short(string(f.Value)))
		}
	}
	if len(req.Body) > 0 {
		args = append(args, "bodyBytes", len(req.Body))
		args = append(args, describeBody(req, needs)...)
	}

	return func(resp *codec.Command) {
		if resp != nil {
			args = append(args, "answer", protocol.ResponseCode(resp.Code).String())
			if len(resp.Remark) > 0 {
				args = append(args, "remark", string(resp.Remark))
			}
		}
		log.Info("audit", args...)
	}
}

// short cuts text to the length that a log line has for one value.
func short(text string) string {
	return text[:min(len(text), auditValueBytes)]
}

// describeBody summarises the body of a request as key-value pairs for the log, without secrets.
func describeBody(req *codec.Command, needs []Need) []any {
	var all []string
	switch codec.RequestCode(req.Code) {
	case codec.RequestAuthCreateUser, codec.RequestAuthUpdateUser:
		u, _ := userOf(req, "") // a body that cannot be read changes nothing
		return []any{
			"userType", short(u.UserType),
			"userStatus", short(u.UserStatus),
			"newPassword", u.Password != "",
		}
	case codec.RequestAuthCreateACL, codec.RequestAuthUpdateACL:
		var a codec.ACLInfo
		_ = codec.DecodeBody(req.Body, &a) // as above
		for _, p := range a.Policies {
			for _, e := range p.Entries {
				text := e.Decision + " " + strings.Join(e.Actions, ",") + " " + e.Resource
				if len(e.SourceIPs) > 0 {
					text += " from " + strings.Join(e.SourceIPs, ",")
				}
				all = append(all, text)
			}
		}
	default:
		// Any other body may contain secrets, so only the resources that it names are logged.
		for _, n := range needs {
			if n.Type != ClusterResource {
				all = append(all, n.Type.String()+":"+string(n.Name))
			}
		}
	}

	if len(all) == 0 {
		return nil
	}
	text := strings.Join(all, "; ")
	return []any{"about", text[:min(len(text), auditBodyBytes)]}
}
