package engine

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"os"
	"path"
	"sync"
	"time"

	"rmq/engine/internal/commitlog"
	"rmq/engine/internal/layout"
	"rmq/internal/base/vfs"
)

// ackedFile is <root>/rmq/acked: the ackable position, a few milliseconds old. It is never synced and holds only until
// the machine starts again. After a kill it lets recovery tell a lost end of the log from one that was never written.
//
//	0           8           16             20
//	+-----------+-----------+--------------+
//	| state seq | position  | CRC-32       |   the checksum also covers the boot id
//	+-----------+-----------+--------------+
//
// A truncation saves a state, so a position counts only with the newest state.
type ackedFile struct {
	l    *commitlog.CommitLog
	boot uint32 // CRC-32 of the boot id

	mu    sync.Mutex // held over the write
	f     vfs.File
	seq   int64
	pos   int64
	buf   [layout.AckedBytes]byte
	again func() // ends the wait of run, which is for a position that a truncation has removed

	suspended bool // nothing is written until the next state is saved
}

const ackedEvery = 5 * time.Millisecond

// openAcked opens or creates the file.
func openAcked(o *Options, l *commitlog.CommitLog) (*ackedFile, error) {
	f, err := o.FS.OpenFile(path.Join(layout.OwnDir(o.Dir), layout.Acked), os.O_RDWR|os.O_CREATE|os.O_TRUNC, vfs.FileMode)
	if err != nil {
		return nil, err
	}
	return &ackedFile{l: l, boot: crc32.ChecksumIEEE([]byte(o.bootID())), f: f, again: func() {}}, nil
}

// record writes the present position, for the state of number seq or a later one.
func (a *ackedFile) record(seq int64) (pos int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if seq > a.seq {
		a.seq = seq
		a.suspended = false
	}
	pos = a.l.Ackable.Load()
	if pos < a.pos {
		a.again()
	}
	a.pos = pos
	if a.suspended {
		return pos
	}

	b := a.buf[:]
	be := binary.BigEndian
	be.PutUint64(b, uint64(a.seq))
	be.PutUint64(b[8:], uint64(pos))
	be.PutUint32(b[16:], crc32.Update(a.boot, crc32.IEEETable, b[:16]))
	_, _ = a.f.WriteAt(b, 0) // without it recovery has the state file
	return pos
}

// suspend is called before the log begins elsewhere. Beside the old state, the new position would promise every byte
// between the two beginnings.
func (a *ackedFile) suspend() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.suspended = true
}

// run keeps the file up to date, beside the appends.
func (a *ackedFile) run(ctx context.Context) error {
	for ctx.Err() == nil {
		forward, again := context.WithCancel(ctx)
		a.mu.Lock()
		a.again = again
		a.mu.Unlock()
		a.runForward(forward)
		truncated := forward.Err() != nil
		again()
		if !truncated {
			break // the store closes, or is poisoned and has logged it
		}
	}
	return nil
}

// runForward records each new position, with a pause between two of them, until ctx ends or the log fails.
func (a *ackedFile) runForward(ctx context.Context) {
	pause := time.NewTimer(ackedEvery)
	defer pause.Stop()
	for {
		pos := a.record(0)
		pause.Reset(ackedEvery)
		select {
		case <-pause.C:
		case <-ctx.Done():
			return
		}
		if a.l.Ackable.Wait(ctx, pos+1) != nil {
			return
		}
	}
}
