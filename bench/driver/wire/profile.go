package wire

import (
	"context"
	"fmt"
	"math"
	"os"

	"rmq/internal/run"
)

// startProfile begins the CPU profile of the leader, if the driver wants one. Verify waits for its end.
func (s *session) startProfile(ctx context.Context) error {
	if s.driver.Profile == "" || s.cluster.own == nil {
		return nil
	}
	leader, err := s.cluster.own.Leader(ctx)
	if err != nil {
		return err
	}
	s.profile = run.New(s.ctx, "wire/profile")
	s.profile.Go("get", func(ctx context.Context) error {
		seconds := math.Ceil(s.driver.ProfileFor.Seconds())
		profile, err := leader.Page(ctx, fmt.Sprintf("/debug/pprof/profile?seconds=%.0f", seconds))
		if err != nil {
			return err
		}
		return os.WriteFile(s.driver.Profile, profile, 0o644)
	})
	return nil
}

// awaitProfile returns when the profile is written, or at once if there is none.
func (s *session) awaitProfile() error {
	g := s.profile
	if g == nil {
		return nil
	}
	s.profile = nil
	return g.Wait()
}
