package results

import (
	"fmt"
	"strings"
	"time"
)

// FactorTier is the bucket of the brokers, in Cell.Extra: a kind, and for S3 optionally a delay for each request, as in s3+50ms.
const FactorTier = "tier"

// The kinds of bucket.
const (
	TierOff = "off"
	TierDir = "dir"
	TierS3  = "s3"
)

// ParseTier reads a level of [FactorTier].
func ParseTier(level string) (kind string, delay time.Duration, err error) {
	kind, added, delayed := strings.Cut(level, "+")
	if delayed {
		delay, err = time.ParseDuration(added)
	}
	switch {
	case level == "":
		return TierOff, 0, nil
	case !delayed && (kind == TierOff || kind == TierDir || kind == TierS3):
	case kind != TierS3 || err != nil || delay <= 0 || delay > time.Second:
		return "", 0, fmt.Errorf("--tier=%s is unknown: use off, dir, s3, or s3 with up to 1s added to each request, as in s3+50ms", level)
	}
	return kind, delay, nil
}

// Bucket counts the traffic of a leader with its bucket.
type Bucket struct {
	Puts        int64 `json:"puts"`
	PutBytes    int64 `json:"put_bytes"`
	Gets        int64 `json:"gets"`
	GetBytes    int64 `json:"get_bytes"`
	BehindBytes int64 `json:"behind_bytes"` // of the log that is not uploaded; in a result its growth
}

// Since returns the growth of the counters; nil if one of the two is.
func (b *Bucket) Since(before *Bucket) *Bucket {
	if b == nil || before == nil {
		return nil
	}
	return &Bucket{
		Puts:        b.Puts - before.Puts,
		PutBytes:    b.PutBytes - before.PutBytes,
		Gets:        b.Gets - before.Gets,
		GetBytes:    b.GetBytes - before.GetBytes,
		BehindBytes: b.BehindBytes - before.BehindBytes,
	}
}

// uploadGate checks that the upload kept up with the producers. Otherwise their throughput would last only until the disk is full.
func uploadGate(l *gateList, r *Result) {
	b := r.Resources.Bucket
	if b == nil {
		return
	}
	const underWay = 128 << 20 // one object is uploaded while the log grows by the next
	value := fmt.Sprintf("fell %s behind in %s", FormatBytes(float64(max(b.BehindBytes, 0))), FormatBytes(float64(r.Resources.LogBytes)))
	l.add(nameUpload, value, "≤ two objects", b.BehindBytes <= underWay)
}

// BucketSummary is the cost of a bucket over the counted repetitions.
type BucketSummary struct {
	PutsPerGiB float64 `json:"puts_per_gib"` // of what was uploaded
	// FetchedPerByte is the bytes requested from the bucket for each byte of a body that consumers got; 0 without consumers.
	FetchedPerByte float64 `json:"fetched_per_byte,omitempty"`
}

// summarizeBucket returns nil for results without a bucket.
func (c *CellSummary) summarizeBucket() *BucketSummary {
	var puts, putBytes, fetched, consumed float64
	found := false
	for _, rep := range c.counted {
		r := rep.Part(c.Part)
		if b := r.Resources.Bucket; b != nil {
			found = true
			puts += float64(b.Puts)
			putBytes += float64(b.PutBytes)
			fetched += float64(b.GetBytes)
			consumed += r.Throughput.ConsumedPerS * r.Resources.SpanS * float64(c.Cell.SizeBytes)
		}
	}
	if !found {
		return nil
	}
	s := new(BucketSummary)
	if putBytes > 0 {
		s.PutsPerGiB = puts / putBytes * (1 << 30)
	}
	if consumed > 0 {
		s.FetchedPerByte = fetched / consumed
	}
	return s
}
