package harness

import (
	"context"
	"errors"

	"rmq/internal/measure/results"
)

// leastDrive has room for the files that other systems allocate ahead.
const leastDrive = 8 << 30

// Power is a drive whose power can be cut.
type Power interface {
	Path() string   // where servers have their files
	Cut() error     // unflushed data may be gone, and every later call fails
	Restore() error // once no process uses the drive
}

// runTask measures a task in dir: for a power cut, on a new drive there.
func (p *Plan) runTask(ctx context.Context, t Task, d Driver, dir string, h Hooks) (*Outcome, error) {
	if t.Workload.Cell.Fault() != results.FaultPowerCut || p.Drive == nil {
		return t.Run(ctx, d, dir, h)
	}
	// Brokers reject messages long before a disk is full.
	power, remove, err := p.Drive(dir, max(leastDrive, 2*t.Workload.NeedBytes()), t.Seed)
	if err != nil {
		return nil, err
	}
	h.Power = power
	out, err := t.Run(ctx, d, power.Path(), h)
	return out, errors.Join(err, remove())
}
