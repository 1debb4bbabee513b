// Package attribute reads and writes the lists that change the attributes of a topic or user: +key=value,-key
// (org.apache.rocketmq.common.attribute.AttributeParser).
package attribute

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// ParseChanges returns the values of a list by their keys, which keep their signs. The errors have
// Apache's wording.
func ParseChanges(text string) (map[string]string, error) {
	changes := map[string]string{}
	for item := range strings.SplitSeq(text, ",") {
		if strings.TrimSpace(item) == "" {
			continue
		}
		key, value, set := strings.Cut(item, "=")
		switch {
		case set && !strings.HasPrefix(key, "+"):
			return nil, fmt.Errorf("add/alter attribute format is wrong: %s, use +key=value", key)
		case !set && !strings.HasPrefix(key, "-"):
			return nil, fmt.Errorf("delete attribute format is wrong: %s, use -key", key)
		}
		if _, ok := changes[key]; ok {
			return nil, fmt.Errorf("key duplication: %s", key)
		}
		changes[key] = value
	}
	return changes, nil
}

// Format returns the list that sets attributes.
func Format(attributes map[string]string) string {
	var items []string
	for _, key := range slices.Sorted(maps.Keys(attributes)) {
		items = append(items, "+"+key+"="+attributes[key])
	}
	return strings.Join(items, ",")
}

// Parse is the inverse of [Format]. A malformed list sets nothing.
func Parse(text string) map[string]string {
	changes, _ := ParseChanges(text)
	attributes := map[string]string{}
	for signed, value := range changes {
		if key, set := strings.CutPrefix(signed, "+"); set {
			attributes[key] = value
		}
	}
	return attributes
}
