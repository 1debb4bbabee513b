package auth

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"rmq/internal/quota"
)

// Attributes returns the attributes of a user, which are its quotas. The caller must not change them.
func (t *Table) Attributes(name string) map[string]string {
	if u := t.users[name]; u != nil {
		return u.attributes
	}
	return nil
}

// alterAttributes returns attributes after a list of changes: +key=value,-key.
func alterAttributes(attributes map[string]string, changes string) (map[string]string, error) {
	if strings.TrimSpace(changes) == "" {
		return attributes, nil
	}
	next := map[string]string{}
	maps.Copy(next, attributes)
	for item := range strings.SplitSeq(changes, ",") {
		signed, value, set := strings.Cut(strings.TrimSpace(item), "=")
		key, signOK := strings.CutPrefix(signed, "+")
		if !set {
			key, signOK = strings.CutPrefix(signed, "-")
			value = "1" // only the key is checked
		}
		if !signOK {
			return nil, fmt.Errorf("attribute %.80q: use +key=value or -key", item)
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

// formatAttributes returns the changes that set attributes.
func formatAttributes(attributes map[string]string) string {
	var items []string
	for _, key := range slices.Sorted(maps.Keys(attributes)) {
		items = append(items, "+"+key+"="+attributes[key])
	}
	return strings.Join(items, ",")
}
