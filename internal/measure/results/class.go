package results

import (
	"cmp"
	"slices"

	"rmq/internal/measure/factor"
	"rmq/replication/modes"
)

// Class is a durability class: the promise of an acknowledgement. Numbers of different classes are never ranked
// together.
type Class string

// Durability classes.
const (
	ClassD0  Class = "D0"     // process memory only
	ClassD0b Class = "D0b"    // a buffer of the process, written later
	ClassD1a Class = "D1a"    // page cache, one node
	ClassD1  Class = "D1"     // fsynced, one node
	ClassD2  Class = "D2"     // page cache, copied later
	ClassD1L Class = "D1+lag" // fsynced, copied later
	ClassD3  Class = "D3"     // page cache on two nodes
	ClassD3s Class = "D3s"    // fsynced on the leader, page cache on the slave
	ClassD3f Class = "D3f"    // fsynced on two nodes
	ClassD4  Class = "D4"     // page cache on a majority
	ClassD5  Class = "D5"     // fsynced on a majority
)

// classFact describes a class in a few words.
type classFact struct {
	means    string // where a message is when it is acknowledged
	kill     string // whether it survives a killed process
	powerOne string // whether it survives a power cut of one node
	powerAll string // whether it survives a power cut of all nodes
	loses    string // which failure loses it
}

var classFacts = map[Class]classFact{
	ClassD0: {
		means:    "in process memory only",
		kill:     "no",
		powerOne: "no",
		powerAll: "no",
		loses:    "everything is lost when the process ends",
	},
	ClassD0b: {
		means:    "process buffer, 1 node",
		kill:     "no",
		powerOne: "no",
		powerAll: "no",
		loses:    "a killed process loses the newest messages",
	},
	ClassD1a: {
		means:    "page cache, 1 node",
		kill:     "yes",
		powerOne: "no",
		powerAll: "no",
		loses:    "a power cut loses the newest messages",
	},
	ClassD1: {
		means:    "fsync, 1 node",
		kill:     "yes",
		powerOne: "yes, when the node returns",
		powerAll: "yes",
		loses:    "only a dead disk loses messages, and then all",
	},
	ClassD2: {
		means:    "page cache, copied later",
		kill:     "yes",
		powerOne: "all but the lag",
		powerAll: "no",
		loses:    "a dead node loses the newest messages",
	},
	ClassD1L: {
		means:    "fsync, copied later",
		kill:     "yes",
		powerOne: "yes, when the node returns",
		powerAll: "yes",
		loses:    "a dead disk loses the newest messages",
	},
	ClassD3: {
		means:    "page cache, 2 nodes",
		kill:     "yes",
		powerOne: "yes",
		powerAll: "no",
		loses:    "a power cut of both nodes loses the newest messages",
	},
	ClassD3s: {
		means:    "fsync on the leader, page cache on the slave",
		kill:     "yes",
		powerOne: "yes",
		powerAll: "the leader's copy",
		loses:    "no single failure loses messages",
	},
	ClassD3f: {
		means:    "fsync, 2 nodes",
		kill:     "yes",
		powerOne: "yes",
		powerAll: "yes",
		loses:    "no single failure loses messages",
	},
	ClassD4: {
		means:    "page cache, majority",
		kill:     "yes",
		powerOne: "yes",
		powerAll: "no",
		loses:    "a power cut of most nodes loses the newest messages",
	},
	ClassD5: {
		means:    "fsync, majority",
		kill:     "yes",
		powerOne: "yes",
		powerAll: "yes",
		loses:    "no single failure loses messages",
	},
}

// stricter lists, for each class, those that promise all that it does and more.
var stricter = map[Class][]Class{
	ClassD0b: {ClassD1a, ClassD1, ClassD2, ClassD1L, ClassD3, ClassD3s, ClassD3f, ClassD4, ClassD5},
	ClassD1a: {ClassD1, ClassD2, ClassD1L, ClassD3, ClassD3s, ClassD3f, ClassD4, ClassD5},
	ClassD1:  {ClassD1L, ClassD3s, ClassD3f, ClassD5},
	ClassD2:  {ClassD1L, ClassD3, ClassD3s, ClassD3f, ClassD4, ClassD5},
	ClassD1L: {ClassD3s, ClassD3f, ClassD5},
	ClassD3:  {ClassD3s, ClassD3f},
	ClassD3s: {ClassD3f},
	ClassD4:  {ClassD5},
}

// StricterThan reports whether c promises all that other does, and more.
func (c Class) StricterThan(other Class) bool {
	return slices.Contains(stricter[other], c)
}

// Means returns what an ack of this class means, or "unknown".
func (c Class) Means() string {
	return cmp.Or(classFacts[c].means, "unknown")
}

// Loses returns in a few words what it takes to lose acknowledged messages.
func (c Class) Loses() string {
	return cmp.Or(classFacts[c].loses, "unknown")
}

// Survives reports whether acknowledged messages outlive a killed process, a power cut of one node
// and one of all nodes at once.
func (c Class) Survives() (kill, powerOne, powerAll string) {
	if f, ok := classFacts[c]; ok {
		return f.kill, f.powerOne, f.powerAll
	}
	return "unknown", "unknown", "unknown"
}

// SurvivesPowerCut reports whether no acknowledged message is lost when one node, or all nodes, lose power and return.
func (c Class) SurvivesPowerCut(all bool) bool {
	atLeast := func(other Class) bool { return c == other || c.StricterThan(other) }
	return atLeast(ClassD1) || !all && (atLeast(ClassD3) || atLeast(ClassD4))
}

// SurvivesLike reports whether the two classes survive the same failures, one on two nodes and the other on a majority.
func (c Class) SurvivesLike(other Class) bool {
	// Sort the two by name, so that their order does not matter.
	pair := [2]Class{min(c, other), max(c, other)}
	return pair == [2]Class{ClassD3, ClassD4} || pair == [2]Class{ClassD3f, ClassD5}
}

// DurabilityClass derives the class of a cell from its flush and replication modes and the file
// system under the log. The note is not empty where the class is lower than the modes promise.
//
// stock is set for Apache's nodes. Their slaves acknowledge from the page cache whatever the master does, and so does a
// DLedger group.
func DurabilityClass(c Cell, fsType string, stock bool) (class Class, note string) {
	if !c.Stores() {
		return ClassD0, c.Driver + " driver: nothing is stored"
	}

	sync := c.Flush == "sync"
	mode := c.Mode()
	if !mode.Known() {
		mode = modes.Named(modes.None) // an unknown mode gets credit for no copy
	}
	class = Class(mode.AsyncClass)
	if sync {
		class = Class(mode.SyncClass)
	}
	switch weaker, ok := factor.SystemOf(c.Driver).Weaker[string(class)]; {
	case ok:
		class, note = Class(weaker.Class), weaker.Note
	case class == ClassD3f && stock:
		class = ClassD3s
	case class == ClassD5 && stock:
		class, note = ClassD4, "DLedger acknowledges from the page cache of a majority whatever flushDiskType says"
	}
	if !MemoryFS(fsType) || Class(mode.AsyncClass).StricterThan(class) {
		return class, note
	}

	// On a file system in memory a sync adds nothing, so the class is the same as with asynchronous flush.
	if sync {
		note = fsType + " is memory, not a disk: a sync keeps nothing"
	} else {
		note = fsType + " is memory, not a disk"
	}
	return Class(mode.AsyncClass), note
}

// MemoryFS reports whether a file system of that type keeps its files in memory.
func MemoryFS(fsType string) bool {
	return fsType == "tmpfs" || fsType == "ramfs" || fsType == "heap"
}
