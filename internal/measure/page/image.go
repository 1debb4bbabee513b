package page

import (
	"cmp"
	"fmt"
	"html"
	"html/template"
	"regexp"
	"strconv"
	"strings"
)

// Image is a chart as a file of its own.
type Image struct {
	Name string // such as "p99-latency-over-load.svg"; unique within its page
	SVG  string
}

// The frame of an image. script.js draws the same one, with the same style.
const (
	imageMargin  = 12
	imageHeading = 24  // its height
	imageLetter  = 7.5 // the width of one of its letters, at most
)

var (
	svgRoot      = regexp.MustCompile(`(?s)<svg viewBox="0 0 ([\d.]+) ([\d.]+)" (class="[^"]*" role="img" aria-label="([^"]*)")[^>]*>(.*)</svg>`)
	saved        = regexp.MustCompile(`(?s)<figure data-file="([^"]*)" data-title="([^"]*)">(.*?)</figure>`)
	notInName    = regexp.MustCompile(`[^a-z0-9]+`)
	usesVariable = regexp.MustCompile(`([a-z-]+): var\((--[a-z0-9-]+)\);`)
)

// Images returns the charts of a page that [ForHTML] has written, in their order.
func Images(page string) (all []Image) {
	for _, m := range saved.FindAllStringSubmatch(page, -1) {
		all = append(all, Image{m[1], Standalone(template.HTML(m[3]), html.UnescapeString(m[2]))})
	}
	return all
}

// Standalone returns the SVG in a picture as a file, below a heading unless that is empty. It carries its style, and a
// background: the page that shows it may be dark while the reader's system is light.
func Standalone(picture template.HTML, heading string) string {
	m := svgRoot.FindStringSubmatch(string(picture))
	w, _ := strconv.ParseFloat(m[1], 64) // the pattern has only numbers there
	h, _ := strconv.ParseFloat(m[2], 64)
	attrs := m[3]
	body := m[5]
	top := float64(imageMargin)
	if heading != "" {
		top += imageHeading
		w = max(w, imageLetter*float64(len(heading)))
		body += string(HTMLOf(`<text class="value" y="-%d">%s</text>`, imageHeading/2, heading))
	}
	const frame = `<svg xmlns="http://www.w3.org/2000/svg" width="%.6g" height="%.6g" viewBox="-%d -%g %.6[1]g %.6g" %[5]s>` +
		`<style>%s</style><rect class="paper" x="-%[3]d" y="-%[4]g" width="%.6[1]g" height="%.6[2]g"/>%[7]s</svg>` + "\n"
	return fmt.Sprintf(frame, w+2*imageMargin, h+top+imageMargin, imageMargin, top, attrs, chartStyle(), body)
}

// imageRules are those that a chart needs only as a file. Only browsers paint the property background.
const imageRules = ".chart { background: var(--card); } .paper { fill: var(--card); } .cursor { display: none; }"

// chartStyle returns the part of the page's style that charts need: the colours, and the rules for .chart.
func chartStyle() string {
	colours, rest, _ := strings.Cut(Style, "* {")
	var b strings.Builder
	for line := range strings.Lines(rest) {
		if strings.HasPrefix(line, ".chart") {
			b.WriteString(line)
		}
	}
	return colours + withFallbacks(b.String()+imageRules, colours)
}

// withFallbacks gives each variable in rules its light colour, for renderers without variables and media queries. librsvg
// skips a declaration with var(), or takes its second argument in later versions.
func withFallbacks(rules, colours string) string {
	return usesVariable.ReplaceAllStringFunc(rules, func(declaration string) string {
		m := usesVariable.FindStringSubmatch(declaration)
		_, rest, _ := strings.Cut(colours, m[2]+": ") // the light ones come first
		light, _, _ := strings.Cut(rest, ";")
		return fmt.Sprintf("%[1]s: %[3]s; %[1]s: var(%[2]s, %[3]s);", m[1], m[2], light)
	})
}

// chart writes a figure. One with an SVG gets the name and the heading of its file, and a link that saves it.
func (w *Web) chart(c Chart) {
	class := "scroll"
	if c.Wide {
		class += " wide"
	}
	var attrs, link template.HTML
	if m := svgRoot.FindStringSubmatch(string(c.Picture)); m != nil {
		title := Printable(cmp.Or(c.Title, html.UnescapeString(m[4])))
		if w.subject != "" {
			title = Printable(w.subject) + ": " + title
		}
		attrs = HTMLOf(` data-file="%s" data-title="%s"`, w.fileName(title), title)
		link = ` <button type="button" class="save js">save as SVG</button>`
	}
	w.Printf(`<figure%s><h4>%s</h4><div class="%s">%s</div><figcaption>%s%s</figcaption></figure>`+"\n",
		attrs, c.Title, class, c.Picture, c.Caption, link)
}

// fileName makes a name of a title, without its remarks in brackets.
func (w *Web) fileName(title string) string {
	const longest = 120
	title, _, _ = strings.Cut(title, " (")
	stem := notInName.ReplaceAllString(strings.ToLower(title), "-")
	stem = strings.Trim(stem[:min(len(stem), longest)], "-")
	if w.files == nil {
		w.files = map[string]int{}
	}
	w.files[stem]++
	if n := w.files[stem]; n > 1 {
		return fmt.Sprintf("%s_%d.svg", stem, n)
	}
	return stem + ".svg"
}
