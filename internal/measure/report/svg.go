package report

import (
	"fmt"
	"html"
	"html/template"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"rmq/internal/measure/page"
)

// svg writes one chart. It draws shapes and text, not data; every colour, width and font
// is a CSS class of the page. Coordinates are rounded to a tenth of a unit, so equal input gives
// equal bytes.
type svg struct {
	b     strings.Builder
	w, h  float64 // h grows as parts are appended
	attrs string  // of the root
}

// newSVG opens a chart of w × h units. title is for screen readers; attrs are further
// attributes of the root, already escaped.
func newSVG(w, h float64, class, title, attrs string) *svg {
	attrs = joined(" ", fmt.Sprintf(`class="%s" role="img" aria-label="%s"`, class, html.EscapeString(title)), attrs)
	return &svg{w: w, h: h, attrs: attrs}
}

// newChart opens a chart whose height follows from the parts that are appended.
func newChart(w float64, title string) *svg {
	return newSVG(w, 0, "chart", title, "")
}

// newImage opens a chart that becomes a file of its own, and so shows its title.
func newImage(w float64, title string) *svg {
	s := newChart(w, title)
	s.paragraph("headline", title)
	s.h += 4
	return s
}

// paragraph appends text in as many lines as it needs.
func (s *svg) paragraph(class, text string) {
	const letterW, lineH = 6.0, 16.0
	for line := range strings.Lines(page.Wrap(page.Printable(text), int(s.w/letterW), "")) {
		s.h += lineH
		s.text(class, "start", 0, s.h-4, strings.TrimSpace(line))
	}
}

func (s *svg) line(class string, x1, y1, x2, y2 float64) {
	fmt.Fprintf(&s.b, `<line class="%s" x1="%s" y1="%s" x2="%s" y2="%s"/>`,
		class, num(x1), num(y1), num(x2), num(y2))
}

// rect draws a rectangle whose corners are rounded by radius. A negative width or height counts as zero.
func (s *svg) rect(class string, x, y, w, h, radius float64) {
	r := ""
	if radius > 0 {
		r = ` rx="` + num(radius) + `"`
	}
	fmt.Fprintf(&s.b, `<rect class="%s" x="%s" y="%s" width="%s" height="%s"%s/>`,
		class, num(x), num(y), num(max(w, 0)), num(max(h, 0)), r)
}

// dot draws a circle; tip is shown when the pointer rests on it.
func (s *svg) dot(class string, x, y, r float64, tip string) {
	fmt.Fprintf(&s.b, `<circle class="%s" cx="%s" cy="%s" r="%s">%s</circle>`,
		class, num(x), num(y), num(r), title(tip))
}

// cross draws an × that reaches r to each side of its centre. tip is as for dot.
func (s *svg) cross(class string, x, y, r float64, tip string) {
	fmt.Fprintf(&s.b, `<path class="%s" d="M%s %sL%s %sM%s %sL%s %s">%s</path>`, class,
		num(x-r), num(y-r), num(x+r), num(y+r),
		num(x-r), num(y+r), num(x+r), num(y-r),
		title(tip))
}

type point struct{ x, y float64 }

// path draws an open line through the points; NaN breaks it.
func (s *svg) path(class string, ps []point) {
	d := pathData(ps)
	if d != "" {
		fmt.Fprintf(&s.b, `<path class="%s" d="%s"/>`, class, d)
	}
}

// whisker draws a spread from a to b. Its caps reach by half to each side.
func (s *svg) whisker(class string, a, b, half point) {
	lift := point{math.NaN(), 0}
	ps := []point{a, b}
	for _, end := range []point{a, b} {
		ps = append(ps, lift, point{end.x - half.x, end.y - half.y}, point{end.x + half.x, end.y + half.y})
	}
	s.path(class, ps)
}

// area fills between a line and another one.
func (s *svg) area(class string, top, bottom []point) {
	if len(top) == 0 || len(bottom) == 0 {
		return
	}

	// The outline runs along top and returns along bottom, without lifting the pen in between.
	back := slices.Clone(bottom)
	slices.Reverse(back)
	wayBack := strings.Replace(pathData(back), "M", "L", 1)
	fmt.Fprintf(&s.b, `<path class="%s" d="%s%sZ"/>`, class, pathData(top), wayBack)
}

// pathData returns the d attribute of a line through the points. It lifts the pen at a point without a value.
func pathData(ps []point) string {
	var b strings.Builder
	pen := false
	for _, p := range ps {
		if math.IsNaN(p.x) || math.IsNaN(p.y) || math.IsInf(p.y, 0) {
			pen = false
			continue
		}
		if pen {
			b.WriteByte('L')
		} else {
			b.WriteByte('M')
		}
		pen = true
		b.WriteString(num(p.x) + " " + num(p.y))
	}
	return b.String()
}

// text writes at a baseline; anchor is start, middle or end.
func (s *svg) text(class, anchor string, x, y float64, t string) {
	fmt.Fprintf(&s.b, `<text class="%s" x="%s" y="%s"`, class, num(x), num(y))
	if anchor != "start" {
		fmt.Fprintf(&s.b, ` text-anchor="%s"`, anchor)
	}
	fmt.Fprintf(&s.b, `>%s</text>`, html.EscapeString(t))
}

// link opens an anchor to a place of the same page.
func (s *svg) link(anchor string) {
	fmt.Fprintf(&s.b, `<a href="#%s">`, html.EscapeString(anchor))
}

func (s *svg) endLink() {
	s.b.WriteString("</a>")
}

// close ends the chart. It is safe as HTML: all text went through escaping, the rest is numbers and
// names of classes from this package.
func (s *svg) close() template.HTML {
	return template.HTML(fmt.Sprintf(`<svg viewBox="0 0 %s %s" %s>%s</svg>`, num(s.w), num(s.h), s.attrs, &s.b))
}

// imageWidth is that of every image.
const imageWidth = 860.0

// writeImage ends the chart as a file of its own.
func (s *svg) writeImage(out io.Writer) error {
	_, err := io.WriteString(out, page.Standalone(s.close(), ""))
	return err
}

// title returns the element for a tooltip, or nothing for an empty text.
func title(t string) string {
	if t == "" {
		return ""
	}
	return "<title>" + html.EscapeString(t) + "</title>"
}

// num prints a coordinate with at most one decimal.
func num(v float64) string {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return "0"
	}
	v = math.Round(v*10) / 10
	if v == 0 {
		return "0" // never -0
	}
	return strconv.FormatFloat(v, 'f', -1, 64)
}

// textWidth estimates the width of a label that is 11 units high.
func textWidth(t string) float64 {
	w := 0.0
	for _, r := range t {
		switch {
		case strings.ContainsRune(" .,:;il|'[]()", r):
			w += 3.4
		case strings.ContainsRune("mwMW%@", r):
			w += 9.2
		default:
			w += 6.2
		}
	}
	return w
}
