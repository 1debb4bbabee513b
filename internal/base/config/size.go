package config

import (
	"errors"
	"math"
	"strconv"
	"strings"
)

// sizeUnits has the units of [ParseSize], in upper case.
var sizeUnits = map[string]int64{
	"":    1,
	"B":   1,
	"K":   1 << 10,
	"KIB": 1 << 10,
	"KB":  1e3,
	"M":   1 << 20,
	"MIB": 1 << 20,
	"MB":  1e6,
	"G":   1 << 30,
	"GIB": 1 << 30,
	"GB":  1e9,
	"T":   1 << 40,
	"TIB": 1 << 40,
	"TB":  1e12,
}

// ParseSize reads a number of bytes as people write it, in keys and flags alike: 4096, 64K, 64KiB, 1.5 GiB, 1MB.
// K and KiB are 1024 bytes, KB is 1000. Units may be in lower case.
func ParseSize(text string) (int64, error) {
	text = strings.TrimSpace(text)
	digits := strings.TrimRight(text, "BKMGTIbkmgti")
	unit, ok := sizeUnits[strings.ToUpper(text[len(digits):])]
	digits = strings.TrimRight(digits, " ")
	if !ok || strings.Trim(digits, "+-.0123456789eE") != "" {
		return 0, strconv.ErrSyntax
	}

	n, err := strconv.ParseInt(digits, 10, 64)
	switch {
	case err == nil && n*unit/unit == n:
		return n * unit, nil
	case err == nil || errors.Is(err, strconv.ErrRange):
		return 0, strconv.ErrRange
	}

	// Not a whole number, such as 1.5.
	v, err := strconv.ParseFloat(digits, 64)
	if err != nil {
		return 0, err
	}
	v *= float64(unit)
	if math.Abs(v) > 1<<60 {
		return 0, strconv.ErrRange
	}
	if unit == 1 && v != math.Trunc(v) {
		return 0, errors.New("a part of a byte")
	}
	return int64(v), nil
}
