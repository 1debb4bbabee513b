package page

import (
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"net/url"
	"strings"
)

var (
	// Style is the CSS of every page.
	//go:embed style.css
	Style string
	//go:embed script.js
	pageScript string
)

const pageFrame = `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>%s</title>
<style>
%s</style>
<style id="chart-style" media="not all">
%s</style>
</head>
<body>
<main>
%s</main>
<script>
%s</script>
</body>
</html>
`

// Web writes pages as HTML: one file that fetches nothing.
type Web struct {
	b       strings.Builder
	subject string         // the title of the enclosing block that names its charts
	files   map[string]int // counts the charts by name
}

// htmlPage returns a page as a whole document, with the style and the script inside.
func htmlPage(page *Block) string {
	var body, all Web
	body.block(page, 1)
	all.Printf(pageFrame, page.Title, template.HTML(Style), template.HTML(chartStyle()), body.HTML(), template.HTML(pageScript))
	return all.b.String()
}

// Printf is the only way to write. It escapes every string among args, and leaves a [template.HTML] as it is.
func (w *Web) Printf(format string, args ...any) {
	for i, a := range args {
		if s, ok := a.(string); ok {
			args[i] = template.HTMLEscapeString(s)
		}
	}
	fmt.Fprintf(&w.b, format, args...)
}

// HTML returns all that was written.
func (w *Web) HTML() template.HTML {
	return template.HTML(w.b.String())
}

// HTMLOf returns a piece of HTML as [Web.Printf] writes it.
func HTMLOf(format string, args ...any) template.HTML {
	var w Web
	w.Printf(format, args...)
	return w.HTML()
}

// attr returns an attribute, or nothing for an empty value.
func attr(name, value string) template.HTML {
	if value == "" {
		return ""
	}
	return HTMLOf(` %s="%s"`, name, value)
}

// block writes a block whose title is a heading of that level.
func (w *Web) block(b *Block, level int) {
	var head Web
	if b.Title != "" {
		head.Printf("<h%d>%s</h%d>", level, heading(b.Title, level), level)
		level++
	}
	if len(b.Chips) > 0 {
		head.Printf(`<span class="chips">`)
		for _, c := range b.Chips {
			head.Printf(`<span class="chip %s"%s>%s</span>`, c.Class, attr("title", c.Tip), c.Text)
		}
		head.Printf("</span>")
	}

	// A block that folds is a details element, with its head as the summary.
	attrs := attr("id", b.ID) + attr("class", b.Class)
	if b.Fold == Unfolded {
		attrs += " open"
	}
	end := "section"
	if b.Fold == Unfoldable {
		w.Printf("<section%s>%s\n", attrs, head.HTML())
	} else {
		end = "details"
		w.Printf("<details%s><summary>%s</summary>\n", attrs, head.HTML())
	}

	if b.NamesCharts {
		w.subject = b.Title
		defer func() { w.subject = "" }()
	}
	if b.Lead != "" {
		w.part(Text{Text: b.Lead, Class: "lead"}, level)
	}
	for _, p := range b.Parts {
		w.part(p, level)
	}
	w.Printf("</%s>\n", end)
}

// part writes one part of a block; a heading in it gets the given level. It skips parts for other forms.
func (w *Web) part(p Part, level int) {
	switch p := p.(type) {
	case *Block:
		w.block(p, level)
	case Text:
		w.Printf("<p%s>%s%s</p>\n", attr("class", p.Class), p.Text, jump(p.Link))
	case List:
		w.list(p)
	case *Facts:
		w.Printf("<dl%s>", attr("class", p.Class))
		for _, f := range p.Items {
			w.Printf(`<div><dt>%s</dt><dd>%s</dd><dd class="note">%s</dd></div>`, f.Name, f.Value, f.Note)
		}
		w.Printf("</dl>\n")
	case *Table:
		w.table(p)
	case Markup:
		w.Printf("%s", template.HTML(p))
	case Chart:
		w.chart(p)
	case Commands:
		for _, c := range p {
			w.Printf(`<p class="cmd"><span>%s</span><code>%s</code>`+
				`<button type="button" class="copy js">copy</button></p>`+"\n", c.What, c.Line)
		}
	case Links:
		w.Printf(`<p class="links">`)
		for _, l := range p {
			// url.URL escapes the characters of a path that would have a meaning in a link.
			target := &url.URL{Path: l.Path, Fragment: l.ID}
			w.Printf(`<a href="%s">%s</a> `, target.String(), l.Text)
		}
		w.Printf("</p>\n")
	}
}

// jump returns a link to the element with an id, or nothing without an id.
func jump(id string) template.HTML {
	if id == "" {
		return ""
	}
	return HTMLOf(`&nbsp;<a class="jump" href="#%s" aria-label="show the details">→</a>`, id)
}

func (w *Web) list(l List) {
	w.Printf(`<ul class="said">`)
	for _, s := range l.Items {
		var class string
		if s.Trouble {
			class = "trouble"
		}
		w.Printf("\n<li%s>%s%s</li>", attr("class", class), unbroken.Replace(s.Text), jump(s.Link))
	}
	w.Printf("</ul>\n")
}

// unbroken keeps a spread on one line, and a number with its percent sign.
var unbroken = strings.NewReplacer(" .. ", "\u00a0..\u00a0", " %", "\u00a0%")

func (w *Web) table(t *Table) {
	align := func(c *Column) template.HTML {
		if c.Left {
			return ` class="l"`
		}
		return ""
	}

	w.Printf(`<div class="scroll %s"><table><thead><tr>`, cmp.Or(t.Class, "card"))
	for _, c := range t.Columns {
		w.Printf("<th%s>%s</th>", align(c), c.Head)
	}
	w.Printf("</tr></thead><tbody>")
	for i := range t.Rows {
		w.Printf("\n<tr>")
		for _, c := range t.Columns {
			w.Printf("<td%s>%s</td>", align(c), unbroken.Replace(c.Cell(i)))
		}
		w.Printf("</tr>")
	}
	w.Printf("</tbody></table></div>\n")
}
