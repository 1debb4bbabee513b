package tiering

import (
	"context"
	"errors"

	"rmq/broker/tier"
)

// LoadManifest makes the bucket a source for repairs. It comes before all other metadata, which may need one.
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

	// The manifest is in the log, so the recovery has had to do without the bucket.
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
