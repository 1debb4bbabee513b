package pop

import (
	"maps"
	"unique"
)

// holder is the client that keeps a message while it is online. Messages share one copy of its id, which is freed with
// the last of them.
type holder unique.Handle[string]

// nobody is the holder of a message that comes again when its time is over.
var nobody holder

// holderOf returns the holder with a client id, nobody for "".
func holderOf(client string) holder {
	if client == "" {
		return nobody
	}
	return holder(unique.Make(client))
}

// client is the inverse of holderOf.
func (h holder) client() string {
	if h == nobody {
		return ""
	}
	return unique.Handle[string](h).Value()
}

// attempt is a request of a client that got messages. Clients repeat a request under the same name until they have an
// answer.
type attempt struct {
	name    string
	taken   int64
	request uint64 // see [Take]; 0 if another leader or process has served it
}

// remember records the newest attempt of a holder. Clients come and go while one old message stays open, so it also
// forgets those that hold nothing any more. q.mu must be held.
func (q *Queue) remember(h holder, a attempt) {
	const slack = 64
	if len(q.last) > slack+2*(len(q.open)-q.done) {
		holds := map[holder]bool{}
		for i := range q.open {
			if m := &q.open[i]; !m.done {
				holds[m.holder] = true
			}
		}
		maps.DeleteFunc(q.last, func(other holder, _ attempt) bool {
			return !holds[other]
		})
	}
	q.last[h] = a
}
