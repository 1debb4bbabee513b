package ieee

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"rmq/internal/lab/labtest"
)

func TestEveryLengthAndAlignment(t *testing.T) {
	seed := labtest.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	data := make([]byte, 1300)
	for i := range data {
		data[i] = byte(r.Uint32())
	}
	for from := range 33 {
		for to := from; to <= len(data); to++ {
			b, crc := data[from:to], r.Uint32()
			if got, want := Update(crc, b), crc32.Update(crc, crc32.IEEETable, b); got != want {
				t.Fatalf("%d bytes at %d after %#x: %#x, want %#x", len(b), from, crc, got, want)
			}
		}
	}
}

func FuzzChecksum(f *testing.F) {
	f.Add([]byte("123456789"))
	f.Add(make([]byte, 70_001))
	f.Fuzz(func(t *testing.T, b []byte) {
		if got, want := Checksum(b), crc32.ChecksumIEEE(b); got != want {
			t.Fatalf("%#x, want %#x", got, want)
		}
	})
}

func BenchmarkChecksum(b *testing.B) {
	for _, n := range []int{100, 300, 1230, 4096} {
		data := make([]byte, n)
		for name, sum := range map[string]func([]byte) uint32{"ieee": Checksum, "crc32": crc32.ChecksumIEEE} {
			b.Run(fmt.Sprint(name, "/", n), func(b *testing.B) {
				b.SetBytes(int64(n))
				for b.Loop() {
					sum(data)
				}
			})
		}
	}
}
