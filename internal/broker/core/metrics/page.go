package metrics

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"rmq/internal/base/memory"
	"rmq/internal/base/run"
)

// Page serves scrapes. A registry would hold all series as objects, which takes hundreds of bytes for each. The series of one
// metric must be adjacent, and features emit them mixed. So a Page sorts them into blocks by metric, encoded, and keeps those like
// the response to a slow client: within the quota, or else in the spool.
type Page struct {
	Collect func(ch chan<- prometheus.Metric)
	Labels  prometheus.Labels   // of every series of Collect
	Others  prometheus.Gatherer // a few series, of metrics that Collect does not have
	Memory  *memory.Budget

	collecting sync.Mutex
}

// blockBytes is the size from which a block of series is complete.
const blockBytes = 32 << 10

// family is the series of one metric.
type family struct {
	kind   dto.MetricType
	blocks []block
	last   bytes.Buffer
}

// block is a part of a family: in memory, or else in the spill.
type block struct {
	kept     []byte
	at, size int64
}

// gathered is one scrape.
type gathered struct {
	memory   *memory.Budget
	families map[*prometheus.Desc]*family
	kept     int64
	spill    *memory.Spill
}

// ServeHTTP implements http.Handler.
func (p *Page) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	g := &gathered{memory: p.Memory, families: map[*prometheus.Desc]*family{}, spill: p.Memory.Out.Spool.Spill()}
	defer g.release()
	others, err := p.Others.Gather()
	if err = errors.Join(err, p.gather(r.Context(), g)); err != nil {
		http.Error(w, "the metrics cannot be gathered: "+err.Error(), http.StatusServiceUnavailable)
		return
	}

	// In protobuf a family is one message, which would have to be in memory whole. Every agent reads text.
	format := expfmt.NewFormat(expfmt.TypeTextPlain)
	w.Header().Set("Content-Type", string(format))
	var out io.Writer = w
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		packed, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level exists
		defer func() { _ = packed.Close() }()               // a reader notices a missing end
		out = packed
	}
	if g.write(out, format, p.Labels, others) != nil {
		panic(http.ErrAbortHandler) // a page that just ends would look complete
	}
}

// gather runs Collect.
func (p *Page) gather(ctx context.Context, g *gathered) (err error) {
	p.collecting.Lock()
	defer p.collecting.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	const ahead = 256
	ch := make(chan prometheus.Metric, ahead)
	sorter := run.New(ctx, "scrape")
	sorter.Go("sort", func(context.Context) (err error) {
		for m := range ch {
			if err == nil {
				err = g.add(m)
			}
		}
		return err
	})
	defer func() {
		close(ch)
		err = sorter.Wait()
	}()
	p.Collect(ch)
	return nil
}

func (g *gathered) add(m prometheus.Metric) error {
	var series dto.Metric
	if err := m.Write(&series); err != nil {
		return err
	}
	f := g.families[m.Desc()]
	if f == nil {
		f = &family{kind: kindOf(&series)}
		g.families[m.Desc()] = f
	}
	if _, err := protodelim.MarshalTo(&f.last, &series); err != nil || f.last.Len() < blockBytes {
		return err
	}

	b := block{at: g.spill.Len(), size: int64(f.last.Len())}
	if g.memory.Out.Keep(b.size) {
		g.kept += b.size
		b.kept = bytes.Clone(f.last.Bytes())
	} else if err := g.spill.Append(f.last.Bytes()); err != nil {
		return fmt.Errorf("they fit neither into memory nor on the disk, lower metricsOtelCardinalityLimit: %w", err)
	}
	f.blocks = append(f.blocks, b)
	f.last.Reset()
	return nil
}

func kindOf(m *dto.Metric) dto.MetricType {
	switch {
	case m.Counter != nil:
		return dto.MetricType_COUNTER
	case m.Histogram != nil:
		return dto.MetricType_HISTOGRAM
	case m.Summary != nil:
		return dto.MetricType_SUMMARY
	}
	return dto.MetricType_GAUGE
}

func (g *gathered) release() {
	g.memory.Out.Drop(g.kept)
	g.spill.Release()
}

// write encodes the page, block by block.
func (g *gathered) write(w io.Writer, format expfmt.Format, common prometheus.Labels, others []*dto.MetricFamily) error {
	for _, f := range others {
		if err := expfmt.NewEncoder(w, format).Encode(f); err != nil {
			return err
		}
	}
	var labels []*dto.LabelPair
	for name, value := range common {
		labels = append(labels, &dto.LabelPair{Name: proto.String(name), Value: proto.String(value)})
	}

	var text bytes.Buffer
	byName := func(a, b *prometheus.Desc) int { return cmp.Compare(declared[a].name, declared[b].name) }
	for _, d := range slices.SortedFunc(maps.Keys(g.families), byName) {
		f := g.families[d]
		for i, b := range append(f.blocks, block{kept: f.last.Bytes()}) {
			series, err := g.read(b, labels)
			if err != nil {
				return err
			}
			if len(series) == 0 {
				continue
			}
			text.Reset()
			part := &dto.MetricFamily{Name: new(declared[d].name), Help: new(declared[d].help), Type: &f.kind, Metric: series}
			if err := expfmt.NewEncoder(&text, format).Encode(part); err != nil {
				return err
			}
			for i > 0 && bytes.HasPrefix(text.Bytes(), []byte("# ")) {
				_, _ = text.ReadBytes('\n') // HELP and TYPE must not come twice
			}
			if _, err := text.WriteTo(w); err != nil {
				return err
			}
		}
	}
	return nil
}

// read decodes a block, and adds labels. Both labels and series are sorted, as a registry would have them.
func (g *gathered) read(b block, labels []*dto.LabelPair) (all []*dto.Metric, err error) {
	var r protodelim.Reader = bytes.NewReader(b.kept)
	if b.kept == nil {
		r = bufio.NewReader(io.NewSectionReader(g.spill, b.at, b.size))
	}
	for {
		m := &dto.Metric{}
		if err := protodelim.UnmarshalFrom(r, m); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, err
		}
		m.Label = append(m.Label, labels...)
		slices.SortFunc(m.Label, func(a, b *dto.LabelPair) int { return cmp.Compare(a.GetName(), b.GetName()) })
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b *dto.Metric) int {
		return slices.CompareFunc(a.Label, b.Label, func(x, y *dto.LabelPair) int { return cmp.Compare(x.GetValue(), y.GetValue()) })
	})
	return all, nil
}
