package codec

// The names of the types and states of users, and of the types of policies.
const (
	UserSuper  = "Super" // may do everything
	UserNormal = "Normal"

	UserEnabled  = "enable"
	UserDisabled = "disable"

	PolicyCustom  = "Custom"
	PolicyDefault = "Default" // applies if no custom entry matches a request
)

// UserInfo is the body of AUTH_CREATE_USER, AUTH_UPDATE_USER and AUTH_GET_USER (UserInfo). Fields that an update
// leaves out keep their values.
type UserInfo struct {
	Username   string `json:"username"`
	Password   string `json:"password,omitempty"` // never in an answer
	UserType   string `json:"userType,omitempty"`
	UserStatus string `json:"userStatus,omitempty"`
	// Attributes are the quotas of the user, as a list of changes: +key=value,-key. Apache has none.
	Attributes string `json:"attributes,omitempty"`
}

// ACLInfo is the body of AUTH_CREATE_ACL, AUTH_UPDATE_ACL and AUTH_GET_ACL: what a user may do (AclInfo).
type ACLInfo struct {
	Subject  string       `json:"subject"` // "User:" and the name
	Policies []PolicyInfo `json:"policies"`
}

// PolicyInfo is one of the two lists of entries of a user.
type PolicyInfo struct {
	PolicyType string            `json:"policyType,omitempty"` // PolicyCustom if it is empty
	Entries    []PolicyEntryInfo `json:"entries"`
}

// PolicyEntryInfo allows or denies actions on one resource.
type PolicyEntryInfo struct {
	Resource  string   `json:"resource"` // "Topic:orders", "Group:pay*", "*"
	Actions   []string `json:"actions"`
	SourceIPs []string `json:"sourceIps,omitempty"` // addresses and networks; none: all
	Decision  string   `json:"decision"`
}

// UserHeader is the header of AUTH_CREATE_USER, AUTH_UPDATE_USER, AUTH_DELETE_USER and AUTH_GET_USER.
type UserHeader struct {
	Username string `ext:"username"`
}

// ListUsersHeader is the header of AUTH_LIST_USER.
type ListUsersHeader struct {
	Filter string `ext:"filter"` // part of the name
}

// ACLHeader is the header of AUTH_CREATE_ACL, AUTH_UPDATE_ACL, AUTH_DELETE_ACL and AUTH_GET_ACL.
type ACLHeader struct {
	Subject    string `ext:"subject"`
	PolicyType string `ext:"policyType"` // the rest is for a deletion
	Resource   string `ext:"resource"`   // "": all
}

// ListACLsHeader is the header of AUTH_LIST_ACL.
type ListACLsHeader struct {
	SubjectFilter  string `ext:"subjectFilter"`
	ResourceFilter string `ext:"resourceFilter"`
}

// CheckACLHeader is the header of CHECK_ACL, which only rmq has: whether a user may do an action with a resource.
type CheckACLHeader struct {
	Username string `ext:"username,required"`
	Resource string `ext:"resource,required"`
	Action   string `ext:"action,required"`
	SourceIP string `ext:"sourceIp"` // "": an unknown address
}

// ACLVerdict is the body of the response to CHECK_ACL.
type ACLVerdict struct {
	Allowed    bool             `json:"allowed"`
	Reason     string           `json:"reason"`
	PolicyType string           `json:"policyType,omitempty"`
	Policy     *PolicyEntryInfo `json:"policy,omitempty"` // nil: no policy has decided
}
