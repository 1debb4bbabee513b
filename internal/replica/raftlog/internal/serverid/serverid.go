// Package serverid makes and reads the id of a raft member: a name and an incarnation, such as n0#1.
package serverid

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"
)

// Name is an id without its incarnation.
func Name(id string) string {
	name, _, _ := strings.Cut(id, "#")
	return name
}

// Incarnation is the number in an id, 0 if there is none.
func Incarnation(id string) int {
	_, n, _ := strings.Cut(id, "#")
	k, err := strconv.Atoi(n)
	if err != nil {
		return 0
	}
	return k
}

// New returns the id of an incarnation.
func New(name string, incarnation int) string {
	return fmt.Sprintf("%s#%d", name, incarnation)
}

// Find returns the server with this name, whatever its incarnation.
func Find(servers []raft.Server, name string) (raft.Server, bool) {
	for _, s := range servers {
		if Name(string(s.ID)) == name {
			return s, true
		}
	}
	return raft.Server{}, false
}
