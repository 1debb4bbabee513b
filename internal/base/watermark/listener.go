package watermark

import "slices"

// The functions of this file are no methods, because the engine exports Mark.

// Listener reacts to every change of a mark without waiting in it.
type Listener interface {
	// Wake has React called soon, on another goroutine. It must not block, and runs under any locks of the mark's owner.
	Wake()
	// React runs with no such lock held.
	React()
}

// Listen reports the advances and the failure of m to l, until stop is called.
func Listen(m *Mark, l Listener) (stop func()) {
	m.heard.Store(true)
	m.changeListeners(func(all []Listener) []Listener { return append(all, l) })
	return func() {
		m.changeListeners(func(all []Listener) []Listener {
			return slices.DeleteFunc(all, func(other Listener) bool { return other == l })
		})
	}
}

// Inline calls advance, which may move m, and then lets the listeners react on this goroutine. That saves a wake-up.
func Inline(m *Mark, advance func()) {
	m.inline.Add(1)
	advance()
	m.inline.Add(-1)
	for _, l := range m.listening() {
		l.React()
	}
}

func (m *Mark) wakeListeners() {
	for _, l := range m.listening() {
		l.Wake()
	}
}

func (m *Mark) listening() []Listener {
	if all := m.listeners.Load(); all != nil {
		return *all
	}
	return nil
}

func (m *Mark) changeListeners(change func([]Listener) []Listener) {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := change(slices.Clone(m.listening()))
	m.listeners.Store(&all)
}
