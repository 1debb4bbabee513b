package traffic

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// The columns, in the order of Header.
const (
	colTime = iota
	colSize
	colTopic
	colQueue
	colProducer
	columns
)

const maxHeaderLine = 20 // a title may come before the header

var names = strings.Split(Header, ",")

// How well a title names a column. The best title gets the column.
const (
	unrelated = iota
	vague
	synonym
	withUnit
	exact
)

// titlePatterns match the letters of a title. They list what may precede a noun, because response_time and key_size
// are other things.
var titlePatterns = sync.OnceValue(func() (patterns [columns][exact]*regexp.Regexp) {
	const (
		event = `(event|stored?|born|sen[dt]|created?|creation|produced?|publish(ed)?|received?|arrival|enqueued?|` +
			`insert(ed)?|log(ged)?|append|unix|epoch)`
		moment = `(time|timestamp|datetime|ts)`
		id     = `(id|name|no|number)?`
	)
	unit := `(in|unix|epoch)?(` + unitPattern() + `)`
	suffix := `(` + unit + `|utc|unix|epoch)?`
	for column, ranks := range [columns][exact]string{
		colTime: {
			withUnit: `time` + unit,
			synonym: `(` + event + `?` + moment + `|` + event + `at|time(created|generated)|gmtcreate|epoch|` +
				`zeit(stempel|punkt)?|uhrzeit|(发送|存储|创建)?时间戳?)` + suffix,
			vague: `(t|` + event + `?date|created|datum|日期)` + suffix + `|(elapsed|offset|unix)` + unit,
		},
		colSize: {
			withUnit: `(sent|request)(bytes|size)`, // beside them, JMeter's bytes are those of the response
			synonym:  `(body|payload|value)?((size|length|len|größe|groesse|大小|长度)((in)?bytes?|b|字节)?|bytes|字节数?)`,
			vague:    `storesize|serializedvaluesize|contentlength|(octet)?length(body|payload)|(n|num)bytes`,
		},
		colTopic: {synonym: `(topic|thema|主题)` + id},
		colQueue: {synonym: `(queue|partition|warteschlange|队列|分区)` + id},
		colProducer: {
			synonym: `(producer|produzent|生产者)` + id,
			vague:   `(client|sender|publisher|connection)` + id + `|(born|client)?host(name)?|clientip`,
		},
	} {
		for rank, pattern := range ranks {
			if pattern != "" {
				patterns[column][rank] = regexp.MustCompile(`^(message|msg|record|kafka|消息)?(` + pattern + `)$`)
			}
		}
	}
	return patterns
})

var dayTitle = regexp.MustCompile(`^(date|datum|日期)$`)

// header locates the columns of a file.
type header struct {
	line      int
	text      string
	separator byte
	width     int // the number of fields
	columns   [columns]heading
	day       heading // a column with the date, beside that with the time
}

// heading is the title that names a column best. Its zero value is a column that the file lacks.
type heading struct {
	title string
	place int // among the fields
	rank  int
	rival string // another title of the same rank
}

// findHeader returns the line near the top of a file that names the columns best.
func findHeader(path string) (best header, err error) {
	s, err := openSheet(path)
	if err != nil {
		return header{}, err
	}
	defer s.close()
	for s.line < maxHeaderLine {
		line, err := s.next()
		if errors.Is(err, io.EOF) || isBadLine(err) {
			break
		}
		if err != nil {
			return header{}, err
		}
		for _, separator := range []byte(separators) {
			if h := parseHeader(line, separator); h.score() > best.score() {
				best = h
				best.line = s.line
			}
		}
	}
	if best.score() == 0 {
		return header{}, fmt.Errorf("%s is not a trace: save it as CSV UTF-8, with a header such as %s in line 1", path, Header)
	}
	return best, best.check()
}

func parseHeader(line []byte, separator byte) header {
	fields := split(nil, line, separator)
	h := header{text: string(line), separator: separator, width: usedWidth(fields)}
	for place, field := range fields[:h.width] {
		title := string(field)
		column, rank := columnOf(title)
		if dayTitle.MatchString(lettersOf(title)) {
			h.day = heading{title: title, place: place, rank: rank}
		}
		switch c := &h.columns[column]; {
		case rank > c.rank:
			*c = heading{title: strings.Join(strings.Fields(title), " "), place: place, rank: rank}
		case rank == c.rank && rank != unrelated:
			c.rival = title
		}
	}
	return h
}

func (h *header) score() (sum int) {
	for _, c := range h.columns {
		sum += c.rank
	}
	// A row with names such as "topic" and "producer" must not beat the header.
	if h.columns[colTime].rank != unrelated && h.columns[colSize].rank != unrelated {
		sum += columns * exact
	}
	return sum
}

func (h *header) check() error {
	// A title that cannot be read may be that of a column which would silently be left out.
	if !utf8.ValidString(h.text) {
		return badLine(h.line, "the header is not UTF-8: save the file as CSV UTF-8")
	}
	for column, c := range h.columns {
		switch {
		case c.rival != "":
			return badLine(h.line, "the header needs the column %s once, and has %.40q and %.40q: give only one of them that name",
				names[column], c.title, c.rival)
		case c.rank == unrelated && column <= colSize:
			return badLine(h.line, "the header needs the column %s: add it, or rename the column that has it", names[column])
		}
	}
	return nil
}

func columnOf(title string) (column, rank int) {
	words := strings.FieldsFunc(strings.ToLower(title), func(c rune) bool { return strings.ContainsRune(" _-()", c) })
	name := strings.Join(words, "_")
	letters := lettersOf(title)
	for column, patterns := range titlePatterns() {
		if name == names[column] {
			return column, exact
		}
		for rank := withUnit; rank > unrelated; rank-- {
			if patterns[rank] != nil && patterns[rank].MatchString(letters) {
				return column, rank
			}
		}
	}
	return 0, unrelated
}

// lettersOf turns "Store Time [ms]" into storetimems, and Kibana's topic.keyword into topic.
func lettersOf(title string) string {
	return strings.Map(func(c rune) rune {
		if unicode.IsLetter(c) || unicode.IsDigit(c) {
			return unicode.ToLower(c)
		}
		return -1
	}, strings.TrimSuffix(title, ".keyword"))
}

// Columns names the columns of the file that are read: `time "timeStamp", size "sentBytes"`.
func (f *File) Columns() string {
	var taken []string
	for column, c := range f.layout.header.columns {
		if c.rank != unrelated {
			name, _, _ := strings.Cut(names[column], "_")
			taken = append(taken, fmt.Sprintf("%s %.40q", name, c.title))
		}
	}
	return strings.Join(taken, ", ")
}
