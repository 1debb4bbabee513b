package tiering

import (
	"context"
	"errors"

	"rmq/internal/broker/addon/tiering/tier"
)

// filedManifest returns the manifest in the table's file, or nil. The log has the true one, but recovery and scrubber
// meet corruption before that can be read, and must not take the bucket for empty.
func (svc *Service) filedManifest() *tier.Manifest {
	m, err := tier.ParseManifest(svc.tables.Filed(TableName))
	if err != nil {
		return nil // LoadManifest reports a corrupt file
	}
	return m
}

// LoadManifest reads the manifest from the log. It comes before all other metadata, which may need a repair from the bucket.
func (svc *Service) LoadManifest(ctx context.Context) error {
	var m *tier.Manifest
	err := svc.tables.Load(TableName, func(text []byte) (err error) {
		m, err = svc.parse(text)
		return err
	})
	if err != nil {
		return err
	}
	svc.inLog.Store(m)
	if svc.tier == nil {
		return svc.checkUnused(m)
	}
	svc.tier.Adopt(m)

	// The file may have lacked the newest objects.
	if err := svc.engine.Refetch(ctx); err != nil {
		svc.Log.Warn("cannot look for lost messages in all copies yet", "err", err)
	}
	return nil
}

var errNoBucket = errors.New("the bucket may have a copy, and is switched off or not configured on this node")

// Unreachable is [engine.Options.Unreachable].
func (svc *Service) Unreachable(pos int64) error {
	if m := svc.inLog.Load(); svc.tier == nil && m != nil && pos < m.End {
		return errNoBucket
	}
	return nil
}
