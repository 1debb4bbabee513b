package message

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// No bit of a record with a checksum can flip unnoticed, not even one in the name of the checksum.
func TestEveryBitIsCovered(t *testing.T) {
	m := sample()
	m.CRCSlot = true
	sound, err := AppendRecord(nil, &m)
	require.NoError(t, err)
	StampRecord(sound, 1, 2, 3)
	for bit := range 8 * len(sound) {
		b := slices.Clone(sound)
		b[bit/8] ^= 1 << (bit % 8)
		var r Record
		if ParseRecord(b, &r) == nil {
			require.ErrorIs(t, r.CheckCRC(), ErrCRC, "bit %d of byte %d", bit%8, bit/8)
		}
	}
}

// Properties that were accepted without a checksum are still accepted, and get one as long as it fits.
func TestChecksumOnlyWhereItFits(t *testing.T) {
	for n, want := range map[int]bool{32746: true, 32747: false, 32767: false} {
		m := sample()
		m.Properties = bytes.Repeat([]byte("p"), n)
		m.CRCSlot = true
		b, err := AppendRecord(nil, &m)
		require.NoError(t, err)
		StampRecord(b, 1, 2, 3)
		var r Record
		require.NoError(t, ParseRecord(b, &r))
		require.NoError(t, r.CheckCRC())
		require.Equal(t, want, r.HasChecksum(), n)
	}
}

// Fillers of any total length are valid records at their positions, and belong to no queue.
func TestFillers(t *testing.T) {
	require.Error(t, PutFillers(make([]byte, MinFillerBytes-1), 0, 1))
	sizes := []int{maxFillerBytes, maxFillerBytes + MinFillerBytes - 1, maxFillerBytes + MinFillerBytes, 1 << 20}
	for n := MinFillerBytes; n < 160; n++ {
		sizes = append(sizes, n)
	}
	for _, n := range sizes {
		b := bytes.Repeat([]byte{0xEE}, n)
		require.NoError(t, PutFillers(b, 4096, 77))
		for at := 0; at < n; {
			var r Record
			require.NoError(t, ParseRecord(b[at:], &r), n)
			require.NoError(t, r.CheckCRC())
			require.True(t, r.IsFiller())
			require.False(t, r.SysFlag.ConsumesOffset())
			require.EqualValues(t, 4096+at, r.PhysicalOffset)
			at += int(r.Size)
		}
	}
}

// Proves that the combined checksum is that over the whole record, for any length, and after the body was replaced.
func TestCombinedChecksum(t *testing.T) {
	const seed = 1
	random := rand.NewChaCha8([32]byte{seed})
	lengths := []int{longBody - 1, longBody, 1 << 16, 1<<24 + 1<<16 + 257}
	for n := longBody; n < 5000; n += 7 {
		lengths = append(lengths, n)
	}
	host := netip.MustParseAddrPort("[::1]:1")
	for i, n := range lengths {
		m := Message{Topic: "T", BornHost: host, StoreHost: host, Body: make([]byte, n), CRCSlot: true}
		_, _ = random.Read(m.Body) // never fails
		rec, err := AppendRecord(nil, &m)
		require.NoError(t, err)
		_, combined := combinedCRC(rec, crcSlot(rec))
		require.Equal(t, n >= longBody, combined)

		var r Record
		require.NoError(t, ParseRecord(rec, &r))
		if i%2 == 1 {
			r.Body[0]++
			binary.BigEndian.PutUint32(rec[offCRC:], BodyCRC(r.Body))
		}
		for pos := range int64(2) { // a replica stamps a record again
			StampRecord(rec, 7, pos, 9)
			require.NoError(t, ParseRecord(rec, &r))
			require.True(t, r.HasChecksum())
			require.NoError(t, r.CheckCRC(), "%d bytes", n)
		}
	}
}
