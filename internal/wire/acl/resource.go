package acl

import (
	"fmt"
	"strings"
)

// ResourceType is a kind of resource (org.apache.rocketmq.common.resource.ResourceType).
type ResourceType uint8

// The kinds of resources. AnyResource occurs in policies only.
const (
	AnyResource ResourceType = iota + 1
	ClusterResource
	NamespaceResource
	TopicResource
	GroupResource
)

var resourceTypes = [...]string{
	AnyResource:       "Any",
	ClusterResource:   "Cluster",
	NamespaceResource: "Namespace",
	TopicResource:     "Topic",
	GroupResource:     "Group",
}

// String is Apache's name.
func (t ResourceType) String() string {
	return nameOf(resourceTypes[:], int(t))
}

// Pattern selects the names that a resource of a policy matches (org.apache.rocketmq.common.resource.ResourcePattern).
type Pattern uint8

// The patterns, in order of precedence.
const (
	Literal  Pattern = iota + 1 // exactly that name
	Prefixed                    // all names with that prefix
	AnyName                     // all names
)

// Resource names what a policy applies to: "Topic:orders", "Group:pay*", "Cluster:*", or "*" for everything.
type Resource struct {
	Type    ResourceType
	Name    string // "" with AnyName
	Pattern Pattern
}

// ParseResource reads a resource as tools write it. The type may be in any case.
func ParseResource(text string) (Resource, error) {
	if text == "*" {
		return Resource{AnyResource, "", AnyName}, nil
	}
	kind, name, ok := strings.Cut(text, ":")
	i := indexOf(resourceTypes[:], kind)
	if !ok || i <= int(AnyResource) {
		return Resource{}, fmt.Errorf("resource %q: "+
			"want *, or Topic, Group, Cluster or Namespace with a name after a colon, "+
			"such as Topic:orders or Group:pay*", text)
	}

	t := ResourceType(i)
	prefix, starred := strings.CutSuffix(name, "*")
	switch {
	case name == "" || strings.Contains(prefix, "*"):
		return Resource{}, fmt.Errorf("resource %q: want a name after the colon, with * at its end or nowhere", text)
	case prefix == "":
		return Resource{t, "", AnyName}, nil
	case starred:
		return Resource{t, prefix, Prefixed}, nil
	}
	return Resource{t, name, Literal}, nil
}

// String returns the form that tools write.
func (r Resource) String() string {
	if r.Type == AnyResource {
		return "*"
	}
	if r.Pattern == Literal {
		return r.Type.String() + ":" + r.Name
	}
	return r.Type.String() + ":" + r.Name + "*"
}

// Matches reports whether r includes the resource of that type and name.
func (r Resource) Matches(t ResourceType, name []byte) bool {
	switch {
	case r.Type == AnyResource:
		return true
	case r.Type != t:
		return false
	case r.Pattern == Literal:
		return string(name) == r.Name
	case r.Pattern == Prefixed:
		return len(name) >= len(r.Name) && string(name[:len(r.Name)]) == r.Name
	}
	return true
}

// Actions is a set of operations on a resource (org.apache.rocketmq.common.action.Action).
type Actions uint8

// The actions.
const (
	Pub Actions = 1 << iota
	Sub
	Create
	Update
	Delete
	Get
	List

	All = Pub | Sub | Create | Update | Delete | Get | List
)

var actionNames = [...]string{"Pub", "Sub", "Create", "Update", "Delete", "Get", "List"}

// ParseActions reads the names of actions, in any case; All is every one.
func ParseActions(names []string) (Actions, error) {
	var set Actions
	for _, name := range names {
		i := indexOf(actionNames[:], name)
		switch {
		case strings.EqualFold(name, "All"):
			set = All
		case i >= 0:
			set |= 1 << i
		default:
			return 0, fmt.Errorf("action %q: want All, %s", name, strings.Join(actionNames[:], ", "))
		}
	}
	if set == 0 {
		return 0, fmt.Errorf("no action: want All, %s", strings.Join(actionNames[:], ", "))
	}
	return set, nil
}

// Names lists the actions; All is listed alone.
func (a Actions) Names() []string {
	if a == All {
		return []string{"All"}
	}
	var names []string
	for i, name := range actionNames {
		if a&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// String has a comma between the names.
func (a Actions) String() string {
	return strings.Join(a.Names(), ",")
}

// Decision is the effect of a policy on matching requests.
type Decision uint8

// The decisions.
const (
	Allow Decision = iota + 1
	Deny
)

var decisions = [...]string{Allow: "Allow", Deny: "Deny"}

// ParseDecision reads Allow or Deny, in any case.
func ParseDecision(text string) (Decision, error) {
	if i := indexOf(decisions[:], text); i > 0 {
		return Decision(i), nil
	}
	return 0, fmt.Errorf("decision %q: want Allow or Deny", text)
}

// String is Apache's name.
func (d Decision) String() string {
	return nameOf(decisions[:], int(d))
}

// indexOf returns the index of name, ignoring case. It returns -1 if name is missing or empty.
func indexOf(names []string, name string) int {
	for i, n := range names {
		if n != "" && strings.EqualFold(n, name) {
			return i
		}
	}
	return -1
}

// nameOf returns names[i], or a text with the number if there is no such name.
func nameOf(names []string, i int) string {
	if i < len(names) && names[i] != "" {
		return names[i]
	}
	return fmt.Sprintf("unknown (%d)", i)
}
