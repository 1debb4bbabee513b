package traffic

import (
	"bytes"
	"time"
)

// time.Parse needs a layout for each combination of the forms below, and allocates for an offset.

// timeForm is a way to write a time. Times of different forms cannot be compared.
type timeForm struct {
	clock  bool    // hours, minutes and seconds; otherwise a number
	day    bool    // a date precedes the clock
	offset bool    // the offset from UTC is known
	zone   [5]byte // otherwise an abbreviation, if any: CST has three meanings
}

// parseDate returns the seconds since 1970 of a date with a time, or since midnight of a time alone.
func parseDate(text []byte, l locale) (seconds number, form timeForm, ok bool) {
	form = timeForm{clock: true, day: bytes.IndexByte(text, ':') > len("23")}
	d := dateParser{rest: text}
	var midnight int64
	if form.day {
		midnight = d.day(l)
	}
	seconds = d.clock()
	seconds.whole += midnight - d.zone(&form)
	return seconds, form, !d.failed && len(d.rest) == 0 && seconds.whole >= 0
}

// dateParser consumes a date from left to right.
type dateParser struct {
	rest   []byte
	failed bool
}

func (d *dateParser) require(ok bool) { d.failed = d.failed || !ok }

// take consumes the first of the words that follows, in either case.
func (d *dateParser) take(words ...string) bool {
	for _, word := range words {
		if len(d.rest) >= len(word) && d.rest[0]|' ' == word[0]|' ' && bytes.EqualFold(d.rest[:len(word)], []byte(word)) {
			d.rest = d.rest[len(word):]
			return true
		}
	}
	return false
}

func (d *dateParser) atDigit() bool { return len(d.rest) > 0 && isDigit(d.rest[0]) }

func (d *dateParser) skipBlanks() { d.rest = bytes.TrimSpace(d.rest) }

// skipPunctuation consumes what follows a part of a date.
func (d *dateParser) skipPunctuation() {
	d.take("-", "/", ".", ",", "年", "月", "日")
	d.skipBlanks()
}

// digits consumes one to most digits.
func (d *dateParser) digits(most int) int {
	digits, _ := cutDigits(d.rest[:min(most, len(d.rest))])
	d.rest = d.rest[len(digits):]
	n, ok := plainNumber(digits)
	d.require(ok)
	return int(n)
}

// part consumes a year, a day, or a month, which may have its English name.
func (d *dateParser) part() (n int, named bool) {
	for m := time.January; m <= time.December && !d.atDigit(); m++ {
		if d.take(m.String(), m.String()[:3]) {
			return int(m), true
		}
	}
	return d.digits(4), false
}

// day consumes 2026-11-27, 27.11.2026, 11/27/26 or "Nov 27, 2026 @", and returns the Unix time of its start.
func (d *dateParser) day(l locale) int64 {
	for w := time.Sunday; w <= time.Saturday && !d.atDigit(); w++ {
		if d.take(w.String(), w.String()[:3]) {
			d.skipPunctuation()
		}
	}
	first, firstNamed := d.part()
	dotted := d.take(".")
	d.skipPunctuation()
	second, secondNamed := d.part()
	d.skipPunctuation()
	third := d.digits(4)
	d.require(!d.atDigit())
	d.skipPunctuation()
	d.take("T", "@")

	year, month, day := third, first, second
	switch {
	case first > 31:
		year, month, day = first, second, third
	case !firstNamed && (secondNamed || dotted || l == european):
		month, day = second, first
	}
	if year < 100 {
		year += 2000
	}
	t := time.Date(year, time.Month(month), day, 0, 0, 0, 0, time.UTC)
	d.require(int(t.Month()) == month && t.Day() == day)
	return t.Unix()
}

// clock consumes 18:00:00.25 or 6:00:00 PM. A time without seconds fails: a spreadsheet has dropped them.
func (d *dateParser) clock() number {
	d.skipBlanks()
	am := d.take("上午")
	pm := d.take("下午")
	d.skipBlanks()
	hour := d.digits(2)
	d.require(d.take(":"))
	minute := d.digits(2)
	d.require(d.take(":"))
	second := d.digits(2)
	var fraction []byte
	if d.take(".", ",") {
		fraction, d.rest = cutDigits(d.rest)
	}
	d.skipBlanks()
	switch {
	case am || d.take("AM"):
		d.require(hour <= 12)
		hour %= 12
	case (pm || d.take("PM")) && hour < 12:
		hour += 12
	}
	d.require(hour < 24 && minute < 60 && second <= 60)
	n, _ := fromDigits(fraction, 0)
	n.whole = int64(hour*3600 + minute*60 + second)
	return n
}

// zone consumes Z, UTC, +08, +0800, GMT+8, "+08:00 CST" or CST, and returns the seconds east of UTC.
func (d *dateParser) zone(form *timeForm) (east int64) {
	d.skipBlanks()
	form.offset = d.take("Z", "UTC", "GMT")
	if west := d.take("-"); west || d.take("+") {
		form.offset = true
		hours := d.digits(2)
		minutes := 0
		if d.take(":") || d.atDigit() {
			minutes = d.digits(2)
		}
		d.require(hours <= 14 && minutes < 60)
		east = int64(hours*3600 + minutes*60)
		if west {
			east = -east
		}
	}
	d.skipBlanks()
	for i := 0; i < len(form.zone) && len(d.rest) > 0 && 'A' <= d.rest[0] && d.rest[0] <= 'Z'; i++ {
		if !form.offset {
			form.zone[i] = d.rest[0]
		}
		d.rest = d.rest[1:]
	}
	return east
}
