package wire

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"strings"
	"sync"
	"time"

	"rmq/internal/base/run"
	"rmq/internal/lab/cluster"
)

// ownNodes returns the brokers that the driver has started, by a name that is fit for a file.
func (s *session) ownNodes() map[string]*cluster.Node {
	nodes := map[string]*cluster.Node{}
	for _, own := range s.cluster.sets() {
		for _, n := range own.Nodes {
			nodes[strings.TrimPrefix(own.Spec.Name+"-"+n.ID, "-")] = n
		}
	}
	return nodes
}

// profile implements [harness.SessionAbilities].Profile. A broker profiles for whole seconds.
func (s *session) profile(ctx context.Context, d time.Duration) (map[string][]byte, error) {
	if s.driver.Profile == "" {
		return nil, nil
	}
	page := fmt.Sprintf("/debug/pprof/profile?seconds=%.0f", math.Ceil(cmp.Or(s.driver.ProfileFor, d).Seconds()))
	leader := s.broker(0)

	var mu sync.Mutex
	profiles := map[string][]byte{}
	g := run.New(ctx, "wire/profile")
	for name, n := range s.ownNodes() {
		g.Go(name, func(ctx context.Context) error {
			profile, err := n.Page(ctx, page)
			if err != nil {
				return fmt.Errorf("profile of %s: %w", name, err)
			}
			mu.Lock()
			profiles[name] = profile
			mu.Unlock()
			if n.Addr != leader {
				return nil
			}
			return os.WriteFile(s.driver.Profile, profile, 0o644)
		})
	}
	return profiles, g.Wait()
}
