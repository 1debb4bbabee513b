package report

import (
	"iter"
	"slices"
)

// filter returns a copy with the items to keep.
func filter[T any](items []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(items), func(item T) bool { return !keep(item) })
}

// find returns the first item that matches, or nil.
func find[T any](items []*T, matches func(*T) bool) *T {
	if i := slices.IndexFunc(items, matches); i >= 0 {
		return items[i]
	}
	return nil
}

// distinct returns the keys of items, each once and in the order of their first appearance.
func distinct[T any, K comparable](items []T, key func(T) K) (keys []K) {
	for k := range groupBy(items, key) {
		keys = append(keys, k)
	}
	return keys
}

// groupBy yields each key with its items, in the order of their first appearance.
func groupBy[T any, K comparable](items []T, key func(T) K) iter.Seq2[K, []T] {
	var keys []K
	groups := map[K][]T{}
	for _, item := range items {
		k := key(item)
		if groups[k] == nil {
			keys = append(keys, k)
		}
		groups[k] = append(groups[k], item)
	}
	return func(yield func(K, []T) bool) {
		for _, k := range keys {
			if !yield(k, groups[k]) {
				return
			}
		}
	}
}

// levelOf returns the key that groups cells by a factor.
func levelOf(name string) func(*cellView) string {
	return func(v *cellView) string { return v.Cell.Level(name) }
}

// settingOf returns the key that groups cells by several factors, and names each group.
func settingOf(factors []string) func(*cellView) string {
	return func(v *cellView) string { return levelWords(v.Cell, factors) }
}
