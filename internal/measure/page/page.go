package page

import (
	"html/template"
	"io"
	"slices"
)

// Form selects the writer of a page. The forms differ in detail: a terminal gets the answer, Markdown also gets all
// tables, and HTML also gets charts.
type Form int

// The forms.
const (
	ForTerminal Form = iota
	ForMarkdown
	ForHTML
)

// Write writes a page with the writer of its form.
func (f Form) Write(w io.Writer, page *Block) error {
	var text string
	switch f {
	case ForTerminal:
		text = terminalPage(page, Width(w))
	case ForMarkdown:
		text = Markdown(page)
	case ForHTML:
		text = htmlPage(page)
	}
	_, err := io.WriteString(w, text)
	return err
}

// Part is a piece of a page: one of the types in this file, or a [Table].
type Part interface {
	// Empty reports whether the part has nothing to show. [Block.Add] drops it then.
	Empty() bool
}

// Block is a title with parts below it. A page is a block whose parts are mostly blocks.
type Block struct {
	Title string // "" for a block that only groups its parts
	Lead  string // explains the parts; a block with a lead and no parts is empty
	Parts []Part

	// The other fields are for HTML.
	ID    string // the target of links
	Class string
	Chips []Chip // beside the title
	Fold  Fold
	// NamesCharts puts the title before that of each saved chart, where several blocks have the same charts.
	NamesCharts bool
}

// Fold selects whether a reader can hide the parts of a block, and whether they start hidden.
type Fold int

// The ways to fold.
const (
	Unfoldable Fold = iota
	Folded
	Unfolded
)

// Chip is a small label.
type Chip struct {
	Text  string
	Class string
	Tip   string // the tooltip
}

// Titled returns a block of the parts that are not empty.
func Titled(title string, parts ...Part) *Block {
	return (&Block{Title: title}).Add(parts...)
}

// Group returns a block without a title, which HTML lays out by its class.
func Group(class string, parts ...Part) *Block {
	return (&Block{Class: class}).Add(parts...)
}

// Folding returns a block that HTML shows on a click.
func Folding(title string, parts ...Part) *Block {
	b := &Block{
		Title: title,
		Class: "fold",
		Fold:  Folded,
	}
	return b.Add(parts...)
}

// Add appends the parts that are not empty, and returns b.
func (b *Block) Add(parts ...Part) *Block {
	filled := slices.DeleteFunc(slices.Clone(parts), Part.Empty)
	b.Parts = append(b.Parts, filled...)
	return b
}

// Text is a paragraph.
type Text struct {
	Text  string
	Class string
	Link  string // HTML adds a link to this id
}

// Plain is a paragraph without a style.
func Plain(s string) Text {
	return Text{Text: s}
}

// Aside is a paragraph that HTML sets in small letters.
func Aside(s string) Text {
	return Text{Text: s, Class: "meta"}
}

// Markup is Markdown or HTML, whichever the page is for, and is written as it is. A terminal skips it.
type Markup string

// List has an item for each sentence.
type List struct {
	Items []Item
	Mark  string // begins an item on a terminal
}

// Item is a sentence of a list.
type Item struct {
	Text    string
	Trouble bool
	Link    string // HTML adds a link to this id
}

// ListOf returns a list with an item for each text.
func ListOf(mark string, texts []string) List {
	l := List{Mark: mark}
	for _, t := range texts {
		l.Items = append(l.Items, Item{Text: t})
	}
	return l
}

// Facts are values with their names.
type Facts struct {
	Items []Fact
	Width int // of the names on a terminal
	Class string
}

// Fact is a named value. Without a name it continues the one before it.
type Fact struct {
	Name  string
	Value string
	Note  string
}

// Add appends a fact.
func (f *Facts) Add(name, value string) {
	f.Items = append(f.Items, Fact{Name: name, Value: value})
}

// Chart is a picture, which only HTML shows.
type Chart struct {
	Title   string
	Picture template.HTML
	Caption template.HTML
	Wide    bool // it scrolls on a narrow screen instead of shrinking
}

// Sketch is a picture of characters, which only a terminal shows.
type Sketch func(t *Terminal)

// Commands can be copied into a shell.
type Commands []Command

// Command is a line for a shell.
type Command struct {
	What string // describes the command
	Line string
}

// Links lead to places in the page or to files beside it. Only HTML shows them.
type Links []Link

// Link leads to a file or to a block.
type Link struct {
	Text string
	Path string // of a file, relative to the page
	ID   string // of a block
}

// Empty implements [Part].
func (b *Block) Empty() bool {
	return len(b.Parts) == 0
}

// Empty implements [Part].
func (t Text) Empty() bool {
	return t.Text == ""
}

// Empty implements [Part].
func (m Markup) Empty() bool {
	return m == ""
}

// Empty implements [Part].
func (l List) Empty() bool {
	return len(l.Items) == 0
}

// Empty implements [Part].
func (f *Facts) Empty() bool {
	return len(f.Items) == 0
}

// Empty implements [Part].
func (c Chart) Empty() bool {
	return c.Picture == ""
}

// Empty implements [Part].
func (s Sketch) Empty() bool {
	return s == nil
}

// Empty implements [Part].
func (c Commands) Empty() bool {
	return len(c) == 0
}

// Empty implements [Part].
func (l Links) Empty() bool {
	return len(l) == 0
}
