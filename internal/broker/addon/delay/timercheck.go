package delay

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path"
	"slices"

	"rmq/internal/broker/addon/delay/timer"
	"rmq/internal/broker/core/names"
	"rmq/internal/broker/core/tables"
)

// loadCheckpoint gives s the progress that Apache's broker has left in timercheck, if it has used this store last.
func (svc *Service) loadCheckpoint(s *timer.Service) error {
	l := svc.tables
	file := tables.ReadConfigFile(svc.FS, svc.checkpointFile())
	hasProgress := l.HasText(names.TimerName)
	switch {
	case file.Missing():
		svc.checkpointDue.Store(hasProgress)
		return nil
	case OwnCheckpoint(file.Text):
		l.Own.Watch(file.Path, file.Text)
		return nil
	case file.Err == nil && hasProgress:
		file.Err = CheckApachePage(file.Text)
	}
	if file.Err == nil {
		file.Err = s.AdoptApache(file.Text)
	}

	switch {
	case file.Err == nil:
		return nil
	case !hasProgress && !l.HasLeader():
		return fmt.Errorf("%s: %w: put a good copy there, or take the file away to deliver all timed messages again",
			file.Path, file.Err)
	}
	file.SetAside(svc.FS, svc.Log, "the log", "if Apache's broker has run here last, expect timed messages twice")
	svc.checkpointDue.Store(true)
	return nil
}

// CheckApachePage returns an error unless Apache's broker can have written a page that is not ours. That broker has no
// checksum, and a wrong time would make this one skip messages.
func CheckApachePage(page []byte) error {
	const (
		numbers   = 56
		summed    = numbers + crc32.Size
		precision = 100 // ms; each value of Apache's timerPrecisionMs is a multiple
	)
	if len(page) < numbers {
		return errors.New("it is truncated")
	}
	next := int64(binary.BigEndian.Uint64(page))
	padding := page[min(summed, len(page)):]
	if next <= 0 || next%precision != 0 || len(bytes.Trim(padding, "\x00")) > 0 {
		return errors.New("it is no checkpoint of the timer")
	}

	// Apache advances the time by multiples of the precision, so it never changes a single bit of our page.
	flipped := slices.Clone(page)
	for bit := range 8 * min(summed, len(page)) {
		flipped[bit/8] ^= 1 << (bit % 8)
		if OwnCheckpoint(flipped) {
			return tables.ErrChecksum
		}
		flipped[bit/8] = page[bit/8]
	}
	return nil
}

// exportTimer saves the progress of timed messages in the form of Apache's broker.
func (svc *Service) exportTimer() error {
	st := svc.Timer.State()
	// Progress that was read from Apache's file is nowhere else yet.
	inherited := st.Log < 0 && !svc.tables.IsElsewhere(names.TimerName)
	if st.Read == 0 || inherited || svc.Conf().OwnFormat() {
		return nil
	}
	page := make([]byte, checkpointPage)
	n := copy(page, st.Checkpoint())
	binary.BigEndian.PutUint32(page[n:], crc32.ChecksumIEEE(page[:n]))
	err := svc.tables.Own.SaveText(svc.checkpointFile(), page)
	svc.checkpointDue.Store(err != nil)
	return err
}

// OwnCheckpoint reports whether the page is as exportTimer has written it. Apache's broker changes only the numbers,
// not the checksum. Our own page is ignored, because after a power cut it may be ahead of the log.
func OwnCheckpoint(page []byte) bool {
	if len(page) != checkpointPage {
		return false
	}
	n := len((&timer.State{}).Checkpoint())
	return binary.BigEndian.Uint32(page[n:]) == crc32.ChecksumIEEE(page[:n])
}

// checkpointPage is the size of the file timercheck.
const checkpointPage = 4096

// checkpointFile returns the path of the file in which Apache's broker keeps the progress of timed messages.
func (svc *Service) checkpointFile() string {
	return path.Join(svc.Conf().MetaDir(), names.TimerCheckName)
}
