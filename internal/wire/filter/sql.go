package filter

import (
	"bytes"
	"fmt"
	"strings"
)

// Limits of an SQL92 expression. A longer or deeper one is refused before it is read to its end.
const (
	MaxSQLBytes = 64 << 10
	maxDepth    = 200 // of parentheses, signs and NOTs
)

// SQLError reports where an SQL92 expression is invalid, and why.
type SQLError struct {
	Text   string
	Column int // in characters, from 1
	Detail string
}

func (e *SQLError) Error() string {
	return fmt.Sprintf("the SQL92 expression %.128q is wrong at column %d: %s", e.Text, e.Column, e.Detail)
}

// Selector is a compiled SQL92 expression over the properties of a message. It takes a message only if the expression
// is true: not if it is false or unknown, nor if a property has the wrong type.
type Selector struct {
	text string
	root node
}

// ParseSQL compiles an expression in the language of Apache RocketMQ: AND, OR, NOT, comparisons, BETWEEN, IN, IS NULL,
// CONTAINS, STARTSWITH and ENDSWITH. Unlike Apache it refuses text that follows a complete expression. The error is a
// [*SQLError].
func ParseSQL(text string) (*Selector, error) {
	p := &sqlParser{lexer: lexer{text: text}}
	if len(text) > MaxSQLBytes {
		return nil, p.errorf(MaxSQLBytes, "it has %d bytes, the limit is %d", len(text), MaxSQLBytes)
	}
	if err := p.next(); err != nil {
		return nil, err
	}

	start := p.token
	root, err := p.or()
	// Without an end of line, -- begins a comment only after a whole expression: --5 is the number 5.
	if err == nil && p.token.kind != tokenEnd && !strings.HasPrefix(text[p.token.at:], "--") {
		err = p.errorf(p.token.at, "expected AND, OR or the end, found %s", p.token)
	}
	if err == nil {
		root, err = p.condition(root, start)
	}
	if err != nil {
		return nil, err
	}
	return &Selector{text, root}, nil
}

// String is the expression as it was written.
func (s *Selector) String() string { return s.text }

// Lookup finds a property of a message by name, nil if it has none.
type Lookup func(name string) []byte

// Match reports whether the expression is true for a message with these properties. It does not allocate.
func (s *Selector) Match(properties Lookup) bool {
	return s.root.eval(properties).isTrue()
}

// sqlParser is a recursive-descent parser that looks one token ahead. It has one method for each level of precedence,
// from loosest to tightest:
//
//	or          a OR b
//	and         a AND b
//	equality    a = b, a <> b, a IS [NOT] NULL
//	comparison  a < b, a [NOT] BETWEEN, IN, CONTAINS, STARTSWITH or ENDSWITH …
//	unary       +a, -a, NOT a
//	primary     a property, a constant, (a)
type sqlParser struct {
	lexer
	token token // the next one, not consumed yet
	depth int   // of the recursion; see maxDepth
}

// next consumes the current token and scans the one after it.
func (p *sqlParser) next() (err error) {
	p.token, err = p.scan()
	return err
}

// accept consumes the next token if it is word, which is a keyword in capitals or a sign.
func (p *sqlParser) accept(word string) (bool, error) {
	wordOrSign := p.token.kind == tokenWord || p.token.kind == tokenSign
	if !wordOrSign || p.token.word != word {
		return false, nil
	}
	return true, p.next()
}

// expect is like accept, but any other token is an error.
func (p *sqlParser) expect(word string) error {
	ok, err := p.accept(word)
	if err == nil && !ok {
		err = p.errorf(p.token.at, "expected %s, found %s", word, p.token)
	}
	return err
}

func (p *sqlParser) errorf(at int, format string, args ...any) error {
	return p.fail(at, fmt.Sprintf(format, args...))
}

// condition converts n, which began at t, to a condition. A bare property is allowed; a number or a string is not.
func (p *sqlParser) condition(n node, t token) (node, error) {
	switch x := n.(type) {
	case *property:
		return &cast{x}, nil
	case *negate:
	case *constant:
		if x.v.kind == boolean || x.v.kind == null {
			return n, nil
		}
	default:
		return n, nil
	}
	return nil, p.errorf(t.at, "expected a condition, found a value")
}

// logic reads operands separated by word, and joins them from the left.
func (p *sqlParser) logic(
	word string,
	operand func() (node, error),
	join func(l, r node) node,
) (node, error) {
	start := p.token
	left, err := operand()
	for err == nil {
		var more bool
		if more, err = p.accept(word); err != nil || !more {
			break
		}
		if left, err = p.condition(left, start); err != nil {
			break
		}

		var right node
		at := p.token
		if right, err = operand(); err == nil {
			right, err = p.condition(right, at)
		}
		left = join(left, right)
	}
	return left, err
}

func (p *sqlParser) or() (node, error) {
	return p.logic("OR", p.and, func(l, r node) node {
		return &or{l, r}
	})
}

func (p *sqlParser) and() (node, error) {
	return p.logic("AND", p.equality, func(l, r node) node {
		return &and{l, r}
	})
}

// equality reads comparisons with =, <> and IS between them.
func (p *sqlParser) equality() (node, error) {
	start := p.token
	left, err := p.comparison()
	// Operators of one level are read from the left: a = b IS NULL is (a = b) IS NULL.
	for err == nil {
		sign := p.token
		switch {
		case sign.kind == tokenSign && (sign.word == "=" || sign.word == "<>"):
			var right node
			if err = p.next(); err != nil {
				return nil, err
			}
			at := p.token
			if right, err = p.comparison(); err != nil {
				return nil, err
			}
			if err = p.comparable(left, right, start, at); err != nil {
				return nil, err
			}
			left = &equal{left, right}
			if sign.word == "<>" {
				left = &not{left}
			}
		case sign.kind == tokenWord && sign.word == "IS":
			if err = p.next(); err != nil {
				return nil, err
			}
			inverted, err := p.accept("NOT")
			if err == nil {
				err = p.expect("NULL")
			}
			if err != nil {
				return nil, err
			}
			left = &equal{left, &constant{value{kind: null}}}
			if inverted {
				left = &not{left}
			}
		default:
			return left, nil
		}
	}
	return nil, err
}

// comparable refuses operands of = that can never be equal. left began at l, and right at r.
func (p *sqlParser) comparable(left, right node, l, r token) error {
	a, isA := left.(*constant)
	b, isB := right.(*constant)
	switch {
	case isA && a.v.kind == null:
		return p.errorf(l.at, "nothing is equal to NULL: write IS NULL")
	case isB && b.v.kind == null:
		return p.errorf(r.at, "nothing is equal to NULL: write IS NULL")
	case isA && isB && a.v.kind == boolean && b.v.kind != boolean:
		return p.errorf(r.at, "expected TRUE or FALSE, found %s", r)
	}
	return nil
}

// comparison reads a value with ordering, BETWEEN, IN or text operators after it.
func (p *sqlParser) comparison() (node, error) {
	start := p.token
	left, err := p.unary()
	for err == nil {
		op := p.token
		// Operators of one level are read from the left, so each one wraps the expression so far.
		ordering := op.word == "<" || op.word == "<=" || op.word == ">" || op.word == ">="
		if op.kind == tokenSign && ordering {
			left, err = p.ordered(left, start, op.word)
			continue
		}
		if op.kind != tokenWord {
			return left, nil
		}

		// After a value, NOT can only begin NOT BETWEEN, NOT IN and the like.
		inverted := false
		if op.word == "NOT" {
			if err = p.next(); err != nil {
				return nil, err
			}
			inverted = true
			op = p.token
		}
		keyword := ""
		if op.kind == tokenWord { // the string 'IN' is not the operator
			keyword = op.word
		}
		switch keyword {
		case "BETWEEN":
			left, err = p.between(left, start, inverted)
		case "IN":
			left, err = p.in(left, start, inverted)
		case "CONTAINS", "STARTSWITH", "ENDSWITH":
			var search string
			if err = p.next(); err == nil {
				search, err = p.string()
			}
			left = &part{left, op.word, []byte(search), inverted}
		default:
			if inverted {
				return nil, p.errorf(op.at,
					"expected BETWEEN, IN, CONTAINS, STARTSWITH or ENDSWITH after NOT, found %s", op)
			}
			return left, nil
		}
	}
	return nil, err
}

// ordered reads <, <=, > or >= and its right operand. left began at start.
func (p *sqlParser) ordered(left node, start token, sign string) (node, error) {
	if err := p.next(); err != nil {
		return nil, err
	}
	at := p.token
	right, err := p.unary()
	if err == nil {
		err = p.number(left, start)
	}
	if err == nil {
		err = p.number(right, at)
	}
	return &order{sign, left, right}, err
}

// number refuses an operand of an ordering operator that can never be a number.
func (p *sqlParser) number(n node, t token) error {
	switch x := n.(type) {
	case *property, *negate:
		return nil
	case *constant:
		if x.v.isNumber() {
			return nil
		}
	}
	return p.errorf(t.at, "expected a number or a property, found %s", t)
}

// between reads BETWEEN low AND high, and rewrites it as two comparisons of x, which began at start.
func (p *sqlParser) between(x node, start token, inverted bool) (node, error) {
	if err := p.next(); err != nil {
		return nil, err
	}
	at := p.token
	low, err := p.unary()
	if err == nil {
		err = p.expect("AND")
	}
	if err != nil {
		return nil, err
	}
	upper := p.token
	high, err := p.unary()
	if err == nil {
		err = p.number(x, start)
	}
	if err == nil {
		err = p.number(low, at)
	}
	if err == nil {
		err = p.number(high, upper)
	}
	if err != nil {
		return nil, err
	}

	if inverted {
		below := &order{"<", x, low}
		above := &order{">", x, high}
		return &or{below, above}, nil
	}
	// As in Apache, only BETWEEN without NOT has its bounds checked.
	a, isA := low.(*constant)
	b, isB := high.(*constant)
	if isA && isB {
		if d, ok := a.v.compare(b.v); ok && d > 0 {
			return nil, p.errorf(at.at, "the lower bound of BETWEEN is above the upper one")
		}
	}
	atLeast := &order{">=", x, low}
	atMost := &order{"<=", x, high}
	return &and{atLeast, atMost}, nil
}

// in reads IN and its list of strings. x began at start.
func (p *sqlParser) in(x node, start token, inverted bool) (node, error) {
	name, ok := x.(*property)
	if !ok {
		return nil, p.errorf(start.at, "expected a property before IN, found %s", start)
	}
	err := p.next()
	if err == nil {
		err = p.expect("(")
	}

	list := &in{name.name, map[string]bool{}, inverted}
	for more := true; more && err == nil; {
		var s string
		if s, err = p.string(); err == nil {
			list.of[s] = true
			more, err = p.accept(",")
		}
	}
	if err == nil {
		err = p.expect(")")
	}
	return list, err
}

// string consumes a string and returns it without its quotes. Any other token is an error.
func (p *sqlParser) string() (string, error) {
	if p.token.kind != tokenString {
		return "", p.errorf(p.token.at, "expected a string as in 'text', found %s", p.token)
	}
	s := p.token.word
	return s, p.next()
}

// unary reads a value with its signs.
func (p *sqlParser) unary() (node, error) {
	// Every recursion of the parser passes through here, so this check bounds its stack.
	p.depth++
	if p.depth > maxDepth {
		return nil, p.errorf(p.token.at, "it is nested more than %d deep", maxDepth)
	}
	defer func() { p.depth-- }()

	t := p.token
	isSign := t.kind == tokenSign && (t.word == "+" || t.word == "-")
	isNot := t.kind == tokenWord && t.word == "NOT"
	if isSign || isNot {
		if err := p.next(); err != nil {
			return nil, err
		}
		at := p.token
		x, err := p.unary()
		switch {
		case err != nil:
			return nil, err
		case t.word == "-":
			return &negate{x}, nil
		case t.word == "NOT":
			x, err = p.condition(x, at)
			return &not{x}, err
		}
		return x, nil
	}
	return p.primary()
}

// primary reads a property, a constant, or an expression in parentheses.
func (p *sqlParser) primary() (node, error) {
	t := p.token
	switch {
	case t.kind == tokenNumber, t.kind == tokenString, t.kind == tokenName:
	case t.kind == tokenWord && (t.word == "TRUE" || t.word == "FALSE" || t.word == "NULL"):
	case t.kind == tokenSign && t.word == "(":
		if err := p.next(); err != nil {
			return nil, err
		}
		x, err := p.or()
		if err == nil {
			err = p.expect(")")
		}
		return x, err
	default:
		return nil, p.errorf(t.at, "expected a property, a value or (, found %s", t)
	}

	// t is a whole operand. Advance only now, so that a wrong t is reported before an error in the next token.
	if err := p.next(); err != nil {
		return nil, err
	}
	switch {
	case t.kind == tokenNumber:
		return &constant{t.number}, nil
	case t.kind == tokenString:
		return &constant{value{kind: text, s: []byte(t.word)}}, nil
	case t.kind == tokenName:
		return &property{t.word}, nil
	case t.word == "NULL":
		return &constant{value{kind: null}}, nil
	}
	return &constant{truth(t.word == "TRUE")}, nil
}

// node is a part of a compiled expression.
type node interface{ eval(p Lookup) value }

type (
	constant struct{ v value }
	property struct{ name string }
	cast     struct{ x *property } // a property used as a condition
	negate   struct{ x node }
	not      struct{ x node }
	and      struct{ l, r node }
	or       struct{ l, r node }
	equal    struct{ l, r node }
	order    struct {
		sign string // <, <=, > or >=
		l, r node
	}
	in struct {
		name     string
		of       map[string]bool
		inverted bool
	}
	part struct {
		x        node
		where    string // CONTAINS, STARTSWITH or ENDSWITH
		search   []byte
		inverted bool
	}
)

func (c *constant) eval(Lookup) value { return c.v }

func (n *property) eval(p Lookup) value {
	if b := p(n.name); b != nil {
		return value{kind: text, s: b}
	}
	return value{kind: null}
}

// eval is false, or unknown if the property is absent: a property is a string, and so never true by itself.
func (n *cast) eval(p Lookup) value {
	v := n.x.eval(p)
	if v.kind == text {
		return truth(false)
	}
	return v
}

func (n *negate) eval(p Lookup) value {
	switch v := n.x.eval(p); v.kind {
	case short:
		return value{kind: short, n: int64(-int32(v.n))}
	case long:
		return value{kind: long, n: -v.n}
	case double:
		return value{kind: double, f: -v.f}
	case failed:
		return v
	}
	return value{kind: null}
}

func (n *not) eval(p Lookup) value {
	v := n.x.eval(p)
	if v.kind == boolean {
		return truth(v.n == 0)
	}
	return v
}

// eval uses three-valued logic: false wins over unknown, and unknown over true.
func (n *and) eval(p Lookup) value {
	l := n.l.eval(p)
	if l.kind == failed || l.isFalse() {
		return l
	}
	r := n.r.eval(p)
	if r.kind == failed || r.isFalse() || l.kind == boolean {
		return r
	}
	return l
}

// eval uses three-valued logic: true wins over unknown, and unknown over false.
func (n *or) eval(p Lookup) value {
	l := n.l.eval(p)
	if l.kind == failed || l.isTrue() {
		return l
	}
	r := n.r.eval(p)
	if r.kind == failed || r.isTrue() || l.kind == boolean {
		return r
	}
	return l
}

func (n *equal) eval(p Lookup) value {
	l := n.l.eval(p)
	if l.kind == failed {
		return l
	}
	r := n.r.eval(p)
	switch {
	case r.kind == failed:
		return r
	// IS NULL is compiled to a comparison with NULL, so two nulls are equal.
	case l.kind == null && r.kind == null:
		return truth(true)
	case l.kind == null:
		return l
	case r.kind == null:
		return truth(false)
	}
	d, ok := l.compare(r)
	if !ok {
		return value{kind: failed}
	}
	return truth(d == 0)
}

func (n *order) eval(p Lookup) value {
	l := n.l.eval(p)
	if l.kind == null || l.kind == failed {
		return l
	}
	r := n.r.eval(p)
	if r.kind == null || r.kind == failed {
		return r
	}

	// Two properties are compared as numbers, not as text.
	if l.kind == text && r.kind == text {
		var ok, also bool
		l.f, ok = parseDouble(l.s)
		r.f, also = parseDouble(r.s)
		if !ok || !also {
			return value{kind: failed}
		}
		l.kind = double
		r.kind = double
	}

	d, ok := l.compare(r)
	if !ok {
		return value{kind: failed}
	}
	switch n.sign {
	case "<":
		return truth(d < 0)
	case "<=":
		return truth(d <= 0)
	case ">":
		return truth(d > 0)
	}
	return truth(d >= 0)
}

func (n *in) eval(p Lookup) value {
	b := p(n.name)
	if b == nil {
		return value{kind: null}
	}
	return truth(n.of[string(b)] != n.inverted)
}

func (n *part) eval(p Lookup) value {
	v := n.x.eval(p)
	if v.kind == failed {
		return v
	}
	if v.kind != text || len(n.search) == 0 {
		return truth(false)
	}
	found := false
	switch n.where {
	case "CONTAINS":
		found = bytes.Contains(v.s, n.search)
	case "STARTSWITH":
		found = bytes.HasPrefix(v.s, n.search)
	default:
		found = bytes.HasSuffix(v.s, n.search)
	}
	return truth(found != n.inverted)
}

// keywords are the words that cannot name a property, whatever their case.
var keywords = map[string]bool{
	"NOT":        true,
	"AND":        true,
	"OR":         true,
	"BETWEEN":    true,
	"IN":         true,
	"TRUE":       true,
	"FALSE":      true,
	"NULL":       true,
	"IS":         true,
	"CONTAINS":   true,
	"STARTSWITH": true,
	"ENDSWITH":   true,
}

// keyword returns name in capitals if it is a keyword.
func keyword(name string) (string, bool) {
	if len(name) > len("STARTSWITH") {
		return "", false
	}
	upper := strings.ToUpper(name)
	return upper, keywords[upper]
}
