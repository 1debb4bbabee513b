package engine

// Calls may overlap Close. It waits for those that change files, because the next owner of the directory must not meet them.
// It does not wait for readers, whose callbacks may take any time. To a reader closed files look like expired ones, so
// it checks afterwards whether its result counts.

// beginChange keeps Close from releasing the directory until endChange. Calls may nest.
func (s *Store) beginChange() error {
	if !s.changing.TryRLock() {
		return ErrClosed
	}
	return nil
}

func (s *Store) endChange() { s.changing.RUnlock() }

// endRead replaces the outcome of a read by ErrClosed if Close has begun.
func (s *Store) endRead(err *error) {
	if s.closed.Load() {
		*err = ErrClosed
	}
}
