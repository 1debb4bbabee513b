package clients

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"rmq/internal/broker/core/names"
	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	"rmq/remoting/protocol"
)

// How long a member may take to come back after a restart.
const (
	// returnPrompt is for clients that send a heartbeat on each new connection, and connect to the leader to pull.
	returnPrompt = 10 * time.Second
	// ReturnLate is for the others, which send a heartbeat every 30 s.
	ReturnLate = 35 * time.Second
)

// onlineFile is consumersOnline.json.
type onlineFile struct {
	FormatVersion int           `json:"formatVersion"`
	Groups        []onlineGroup `json:"groups"`
}

// onlineGroup is a group with members online, as it is saved.
type onlineGroup struct {
	Group            string                       `json:"group"`
	ConsumeType      string                       `json:"consumeType"`
	MessageModel     string                       `json:"messageModel"`
	ConsumeFromWhere string                       `json:"consumeFromWhere"`
	Subscriptions    []*protocol.SubscriptionData `json:"subscriptions"`
	Members          []onlineMember               `json:"members"`
}

type onlineMember struct {
	ClientID string `json:"clientId"`
	Version  int32  `json:"version"`
}

// onlineFormat is the formatVersion that this release writes. A document with another one is ignored.
const onlineFormat = 1

// absent is the connection of a member from before a restart that has not come back yet.
type absent struct{ _ byte }

func (*absent) RemoteAddr() netip.AddrPort { return netip.AddrPort{} }

func (*absent) Oneway(*codec.Command) error { return remoting.ErrClosed }

func (*absent) Call(context.Context, *codec.Command) (*codec.Command, error) {
	return nil, remoting.ErrClosed
}

func (*absent) Close() error { return nil }

// absent reports whether c is only the placeholder of a member from before a restart.
func (c *ClientChannel) absent() bool {
	_, yes := c.Conn.(*absent)
	return yes
}

// encode returns the document of the consumers that are online now.
func (m *ConsumerManager) encode() []byte {
	return codec.EncodeBody(m.online())
}

func (m *ConsumerManager) online() onlineFile {
	m.mu.Lock()
	defer m.mu.Unlock()

	f := onlineFile{
		FormatVersion: onlineFormat,
		Groups:        []onlineGroup{},
	}
	m.table.Each(func(name string, g *ConsumerGroupInfo) bool {
		t := g.Traits()
		saved := onlineGroup{
			Group:            name,
			ConsumeType:      t.ConsumeType,
			MessageModel:     t.MessageModel,
			ConsumeFromWhere: t.ConsumeFromWhere,
		}
		for _, s := range g.Subscriptions() {
			saved.Subscriptions = append(saved.Subscriptions, s)
		}
		for _, ch := range sortedChannels(g.channels) {
			saved.Members = append(saved.Members, onlineMember{
				ClientID: ch.ClientID,
				Version:  ch.Version,
			})
		}

		// Sort, because the order of a map would make the document differ at each save.
		slices.SortFunc(saved.Subscriptions, func(a, b *protocol.SubscriptionData) int {
			return strings.Compare(a.Topic, b.Topic)
		})
		f.Groups = append(f.Groups, saved)
		return true
	})
	slices.SortFunc(f.Groups, func(a, b onlineGroup) int {
		return strings.Compare(a.Group, b.Group)
	})
	return f
}

// touched marks the document as changed.
func (m *ConsumerManager) touched() {
	if !m.kept.Load() {
		m.saver.Changed()
	}
}

// Keep saves the consumers online for the next start, and freezes the document. Connections that close after this do so
// because the broker stops.
func (m *ConsumerManager) Keep() error {
	err := m.saver.Save()
	m.kept.Store(true)
	return err
}

// load restores the consumers that were online when this node stopped. Without a readable document there are none.
func (m *ConsumerManager) load() {
	err := m.saver.Log.Load(names.OnlineName, func(b []byte) error {
		var f onlineFile
		if err := codec.DecodeBody(b, &f); err != nil {
			return err
		}
		if f.FormatVersion != onlineFormat {
			return nil // written by another version of this program
		}
		for _, g := range f.Groups {
			m.restore(&g)
		}
		return nil
	})
	if err != nil {
		m.log.Warn("the list of consumers before the restart cannot be read: "+
			"for some seconds queues may move between consumers",
			"err", err)
	}
}

// restore recreates a saved group. Its members are absent until they come back.
func (m *ConsumerManager) restore(saved *onlineGroup) {
	if len(saved.Members) == 0 || names.ValidateGroup(saved.Group) != nil {
		return
	}
	g := m.group(saved.Group)
	g.traits.Store(&ConsumerTraits{
		ConsumeType:      saved.ConsumeType,
		MessageModel:     saved.MessageModel,
		ConsumeFromWhere: saved.ConsumeFromWhere,
	})

	subs := map[string]*protocol.SubscriptionData{}
	for _, s := range saved.Subscriptions {
		if s != nil {
			subs[s.Topic] = s
		}
	}
	g.subs.Store(&subs)

	for _, member := range saved.Members {
		conn := &absent{}
		g.channels[conn] = &ClientChannel{
			Conn:     conn,
			ClientID: member.ClientID,
			Version:  member.Version,
			Seen:     m.clock(),
		}
	}
}

// returned removes the placeholder of a member from before the restart, and reports whether there was one. Called with
// mu held.
func (m *ConsumerManager) returned(g *ConsumerGroupInfo, clientID string) bool {
	for conn, ch := range g.channels {
		if ch.ClientID == clientID && ch.absent() {
			delete(g.channels, conn)
			return true
		}
	}
	return false
}

// ExpireAbsent removes members that did not come back in time, notifies the others, and returns the removed ones.
func (m *ConsumerManager) ExpireAbsent() (gone []formerMember) {
	now := m.clock()
	notices := map[string][]*ClientChannel{}

	m.mu.Lock()
	m.table.Each(func(group string, g *ConsumerGroupInfo) bool {
		for conn, ch := range g.channels {
			patience := ReturnLate
			if ch.Version >= codec.VersionBeatsOnConnect && !m.followed.Load() {
				patience = returnPrompt
			}
			if ch.absent() && now.Sub(ch.Seen) >= patience {
				gone = m.appendGone(gone, conn, group)
				notices[group] = m.leave(conn, group, m.notifies(group))
			}
		}
		return true
	})
	m.mu.Unlock()

	for group, members := range notices {
		notifyMembers(group, members)
	}
	return gone
}
