package broker

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path"
	"slices"

	"rmq/broker/timer"
)

// loadCheckpoint gives s the progress that Apache's broker has left in timercheck, if it has used this store last.
func (b *Broker) loadCheckpoint(s *timer.Service) error {
	l := b.tables
	file := readConfigFile(b.o.FS, b.checkpointFile())
	hasProgress := l.table(timerName).kept() != nil
	switch {
	case file.missing():
		l.checkpointDue.Store(hasProgress)
		return nil
	case ownCheckpoint(file.text):
		l.own.watch(file.path, file.text)
		return nil
	case file.err == nil && hasProgress:
		file.err = checkApachePage(file.text)
	}
	if file.err == nil {
		file.err = s.AdoptApache(file.text)
	}

	switch {
	case file.err == nil:
		return nil
	case !hasProgress && !l.hasLeader():
		return fmt.Errorf("%s: %w: put a good copy there, or take the file away to deliver all timed messages again",
			file.path, file.err)
	}
	file.setAside(b.o.FS, b.log, "the log", "if Apache's broker has run here last, expect timed messages twice")
	l.checkpointDue.Store(true)
	return nil
}

// checkApachePage returns an error unless Apache's broker can have written a page that is not ours. That broker has no
// checksum, and a wrong time would make this one skip messages.
func checkApachePage(page []byte) error {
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
		if ownCheckpoint(flipped) {
			return errChecksum
		}
		flipped[bit/8] = page[bit/8]
	}
	return nil
}

// exportTimer saves the progress of timed messages in the form of Apache's broker.
func (b *Broker) exportTimer() error {
	st := b.timer.State()
	// Progress that was read from Apache's file is nowhere else yet.
	inherited := st.Log < 0 && !b.tables.table(timerName).elsewhere.Load()
	if st.Read == 0 || inherited || b.conf().DLeger {
		return nil
	}
	page := make([]byte, checkpointPage)
	n := copy(page, st.Checkpoint())
	binary.BigEndian.PutUint32(page[n:], crc32.ChecksumIEEE(page[:n]))
	err := b.tables.own.saveText(b.checkpointFile(), page)
	b.tables.checkpointDue.Store(err != nil)
	return err
}

// ownCheckpoint reports whether the page is as exportTimer has written it. Apache's broker changes only the numbers,
// not the checksum. Our own page is ignored, because after a power cut it may be ahead of the log.
func ownCheckpoint(page []byte) bool {
	if len(page) != checkpointPage {
		return false
	}
	n := len((&timer.State{}).Checkpoint())
	return binary.BigEndian.Uint32(page[n:]) == crc32.ChecksumIEEE(page[:n])
}

// The file in which Apache's broker keeps the progress of timed messages, and its size.
const (
	timerCheckName = "timercheck"
	checkpointPage = 4096
)

// checkpointFile returns the path of the file in which Apache's broker keeps the progress of timed messages.
func (b *Broker) checkpointFile() string {
	return path.Join(b.conf().metaDir(), timerCheckName)
}
