package acl

import (
	"fmt"
	"maps"
	"slices"

	"rmq/internal/server/attribute"
	"rmq/internal/server/quota"
)

// Attributes returns the attributes of a user, which are its quotas. The caller must not change them.
func (t *Table) Attributes(name string) map[string]string {
	if u := t.users[name]; u != nil {
		return u.attributes
	}
	return nil
}

// alterAttributes returns attributes after a list of changes: +key=value,-key.
func alterAttributes(attributes map[string]string, list string) (map[string]string, error) {
	changes, err := attribute.ParseChanges(list)
	if len(changes) == 0 {
		return attributes, err
	}
	next := map[string]string{}
	maps.Copy(next, attributes)
	for _, signed := range slices.Sorted(maps.Keys(changes)) {
		key, set := signed[1:], signed[0] == '+'
		value := changes[signed]
		if !set {
			value = "1" // only the key is checked
		}
		if err := quota.Check(key, value, quota.UserSend, quota.UserReceive); err != nil {
			return nil, fmt.Errorf("attribute %.80s: %w", key, err)
		}
		if next[key] = value; !set {
			delete(next, key)
		}
	}
	return next, nil
}
