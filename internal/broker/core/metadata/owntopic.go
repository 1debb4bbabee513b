package metadata

import (
	"bytes"
	"slices"

	"rmq/internal/broker/core/msgstore"
	"rmq/internal/broker/core/names"
	"rmq/message"
)

// A retry or dead letter names its own topic in the property RETRY_TOPIC. Brokers write the full name there. Apache's clients
// leave the namespace out when they send such a message themselves, and Apache's broker and earlier releases have stored that.

// OwnTopic returns the topic to which a message in a retry or dead-letter topic was first sent, or nil if it has none.
func (svc *Service) OwnTopic(place []byte, props message.Properties) []byte {
	if own := props.Get(names.PropRetryTopic); len(own) > 0 {
		if svc.namedInFull(place, own, props) {
			return own
		}
		return svc.inNamespace(place, own)
	}
	// Apache's broker keeps the retries of pop consumers in %RETRY%GROUP_TOPIC, or with a plus, without the property.
	name, isRetry := bytes.CutPrefix(place, []byte(message.RetryPrefix))
	for i, c := range name {
		splits := isRetry && (c == '_' || c == '+')
		if splits && svc.Groups.GetBytes(name[:i]) != nil && svc.Topics.GetBytes(name[i+1:]) != nil {
			return name[i+1:]
		}
	}
	return nil
}

// namedInFull reports whether a broker has copied a message from the topic own, as RetryDraft does. A topic of that name inside
// the namespace must not open such a message to its team.
func (svc *Service) namedInFull(place, own []byte, props message.Properties) bool {
	scoped := withNamespace(place, own)
	if scoped == nil {
		return true
	}
	copied := string(props.Get(message.PropWait)) == "false"
	return copied && (svc.hasHad(own) || !svc.hasHad(scoped))
}

func (svc *Service) hasHad(topic []byte) bool {
	return svc.Topics.GetBytes(topic) != nil || svc.Deletions.GetBytes(topic) != nil
}

// inNamespace returns the topic that a client of the group of place means by own. A bare name belongs to the group's
// namespace, unless the topic exists only outside: any group may have a percent sign in its name.
func (svc *Service) inNamespace(place, own []byte) []byte {
	scoped := withNamespace(place, own)
	if scoped == nil || svc.hasHad(own) && !svc.hasHad(scoped) {
		return own
	}
	return scoped
}

// withNamespace returns NS%topic for the place %RETRY%NS%GROUP or %DLQ%NS%GROUP. It returns nil if the group has no
// namespace, or the topic has one.
func withNamespace(place, topic []byte) []byte {
	group, isRetry := bytes.CutPrefix(place, []byte(message.RetryPrefix))
	if !isRetry {
		group = bytes.TrimPrefix(place, []byte(message.DLQPrefix))
	}
	end := bytes.IndexByte(group, '%')
	if end <= 0 || len(topic) == 0 || bytes.IndexByte(topic, '%') >= 0 {
		return nil
	}
	return slices.Concat(group[:end+1], topic)
}

// NameOwnTopic returns the properties of a message that a client sends to a retry or dead-letter topic, with the full name of
// its own topic. Its rights then no longer depend on the topics that exist.
func (svc *Service) NameOwnTopic(place []byte, props message.Properties) message.Properties {
	own := props.Get(names.PropRetryTopic)
	full := svc.inNamespace(place, own)
	if bytes.Equal(full, own) {
		return props
	}
	others := message.AppendPropertiesWithout(message.Properties{}, props, names.PropRetryTopic)
	return message.AppendProperty(others, names.PropRetryTopic, string(full))
}

// RetryDraft is [msgstore.RetryDraft] with the full name of the message's own topic.
func (svc *Service) RetryDraft(m *message.Record) msgstore.Draft {
	d := msgstore.RetryDraft(m)
	if place := names.Destination(m); names.IsOfGroup(place) {
		if own := svc.OwnTopic(place, m.Properties); own != nil {
			d.Replace(names.PropRetryTopic, string(own))
		}
	}
	return d
}
