package receive

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"rmq/internal/broker/addon/receive/lite"
	"rmq/internal/wire/codec"
	"rmq/message"
)

// The index has no names, so a listing reads a message of each lite topic. These limits keep it cheap.
const (
	maxLiteListed   = 100
	maxLiteSearched = 10_000
	liteSearchTime  = time.Second
)

// listLiteTopics fills info with the lite topics that h selects: the one with exactly that name, then those with the
// newest messages.
func (svc *Service) listLiteTopics(info *codec.ParentTopicInfo, x *lite.Index, h *codec.ParentTopicHeader) {
	list := func(name string) {
		id := lite.IDOf(name)
		last, ok := x.Last(id)
		first, _, err := x.Seek(id, 0)
		if ok && err == nil {
			info.LiteTopics = append(info.LiteTopics, codec.ListedLiteTopic{
				Name:          name,
				Messages:      last.Number + 1 - first.Number,
				LastTimestamp: svc.store.StoreTimeOr(h.Topic, lite.Queue, last.Offset, 0),
			})
		}
	}
	list(h.Find)

	var lasts []int64
	x.Each(func(_ lite.ID, last int64) {
		lasts = append(lasts, last)
	})
	slices.SortFunc(lasts, func(a, b int64) int {
		return cmp.Compare(b, a)
	})

	find := strings.ToLower(h.Find)
	most := min(int(h.List), maxLiteListed)
	deadline := time.Now().Add(liteSearchTime)
	for i, last := range slices.Compact(lasts) {
		if len(info.LiteTopics) >= most || i == maxLiteSearched || time.Now().After(deadline) {
			info.MoreLiteTopics = true
			return
		}
		m, _ := svc.store.HeadAt(h.Topic, lite.Queue, last)
		if m == nil {
			continue // retention has just removed it, or it cannot be read
		}
		name := string(m.Properties.Get(message.PropLiteTopic))
		if name != h.Find && strings.Contains(strings.ToLower(name), find) {
			list(name)
		}
	}
}

// newestOffsets returns the offsets in the parent of the last n messages of a lite topic, oldest first.
func newestOffsets(x *lite.Index, id lite.ID, n int) (offsets []int64, err error) {
	last, _ := x.Last(id)
	first, ok, err := x.Seek(id, last.Number+1-int64(n))
	if !ok {
		return nil, err
	}
	all, err := x.Read(id, first.Offset, n)
	for _, m := range all {
		offsets = append(offsets, m.Offset)
	}
	return offsets, err
}
