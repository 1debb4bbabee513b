package longpoll

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"rmq/internal/base/memory"
)

type request struct {
	line, conn, places int
	hold               Hold[*request]
}

// Proves, against a plain list, that lines and connections have their requests in order, that each leaves once, and that exactly
// the waiting ones are charged.
func TestRoom(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		room := Room[*request]{Memory: memory.NewBudget(1<<30, nil, nil), Price: memory.WaitingPull}
		var lines [3]Line[*request]
		var conns [3]Conn[*request]
		var waiting []*request
		all := make([]request, 8)
		index := rapid.IntRange(0, 2)

		t.Repeat(map[string]func(*rapid.T){
			"enter or leave": func(t *rapid.T) {
				r := &all[rapid.IntRange(0, len(all)-1).Draw(t, "request")]
				at := slices.Index(waiting, r)
				require.Equal(t, at >= 0, room.Leave(&r.hold))
				if at >= 0 {
					waiting = slices.Delete(waiting, at, at+1)
					return
				}
				r.line, r.conn, r.places = index.Draw(t, "line"), index.Draw(t, "conn"), 1+index.Draw(t, "places")
				room.Enter(r, &r.hold, &conns[r.conn], &lines[r.line], r.places)
				waiting = append(waiting, r)
			},
			"empty a line or a connection": func(t *rapid.T) {
				i, ofLine := index.Draw(t, "which"), rapid.Bool().Draw(t, "line")
				from := conns[i].All()
				if ofLine {
					from = lines[i].All()
				}
				for r := range from {
					require.True(t, room.Leave(&r.hold))
				}
				waiting = slices.DeleteFunc(waiting, func(r *request) bool { return ofLine && r.line == i || !ofLine && r.conn == i })
			},
			"": func(t *rapid.T) {
				var inLine, ofConn [3][]*request
				var places [3]int
				for _, r := range waiting {
					inLine[r.line] = append(inLine[r.line], r)
					ofConn[r.conn] = slices.Insert(ofConn[r.conn], 0, r)
					places[r.conn] += r.places
				}
				for i := range lines {
					require.True(t, slices.Equal(inLine[i], slices.Collect(lines[i].All())))
					require.True(t, slices.Equal(ofConn[i], slices.Collect(conns[i].All())))
					require.Equal(t, places[i], conns[i].Places)
				}
				var want memory.Bill
				want.Add(memory.WaitingPull, places[0]+places[1]+places[2])
				require.Equal(t, want, room.Memory.State())
			},
		})
	})
}
