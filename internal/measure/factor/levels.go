package factor

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmq/internal/base/config"
)

// Parse returns a level in the form that results have.
func (f *Factor) Parse(text string) (string, error) {
	if f.parse == nil {
		return text, nil
	}
	level, err := f.parse(text)
	if err != nil {
		return "", fmt.Errorf("%s %w", f.Argument(text), err)
	}
	return level, nil
}

// Levels parses a list of levels. An empty one is valid only if it is the default.
func (f *Factor) Levels(text string) (levels []string, err error) {
	if text == "" && f.Default == "" {
		return nil, nil
	}
	if f.split != nil {
		levels = f.split(text)
	} else {
		for level := range strings.SplitSeq(text, ",") {
			levels = append(levels, strings.TrimSpace(level))
		}
	}
	if slices.Contains(levels, "") {
		return nil, fmt.Errorf("%s has an empty level: separate levels by single commas", f.Argument(text))
	}
	for i := 0; i < len(levels) && err == nil; i++ {
		levels[i], err = f.Parse(levels[i])
	}
	return levels, err
}

// Number returns a level that is a size or a time as a number, with its unit. Other factors have no unit.
func (f *Factor) Number(level string) (_ float64, unit string) {
	switch f.Neutral {
	case "0B":
		n, _ := Size(level) // Parse has checked it, and "" is neutral
		return float64(n), "bytes"
	case "0s":
		d, _ := Duration(level) // likewise
		return d.Seconds(), "s"
	}
	return 0, ""
}

// A parser's error continues a sentence that begins with the flag and its value.
type parser = func(text string) (string, error)

// Int parses a whole number. As with [Size] and [Duration], the error continues a sentence about the text.
func Int(text string) (int, error) {
	n, err := strconv.Atoi(strings.TrimSpace(text))
	if err != nil {
		return 0, errors.New("is not a whole number: use one such as 64")
	}
	return n, nil
}

// Size parses a number of bytes.
func Size(text string) (int64, error) {
	n, err := config.ParseSize(text)
	if err != nil || n < 0 || n > 1<<60 {
		return 0, errors.New("is not a size: use a number with B, KiB, MiB or GiB, such as 1KiB")
	}
	return n, nil
}

// Duration parses a time that is not negative.
func Duration(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 {
		return 0, errors.New("is not a duration: use a number with ms, s, m or h, such as 10s")
	}
	return d, nil
}

// FormatSize prints a number of bytes in the largest binary unit that keeps it whole.
func FormatSize(n int64) string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB"}
	for len(units) > 1 && n != 0 && n%1024 == 0 {
		n /= 1024
		units = units[1:]
	}
	return fmt.Sprintf("%d%s", n, units[0])
}

func between(low, high int) parser {
	return func(text string) (string, error) {
		n, err := Int(text)
		if err == nil && (n < low || n > high) {
			err = fmt.Errorf("is out of range: use %d to %d", low, high)
		}
		return strconv.Itoa(n), err
	}
}

// sizeFrom parses a size that is 0, or at least low.
func sizeFrom(low int64) parser {
	return func(text string) (string, error) {
		n, err := Size(text)
		if n > 0 && n < low {
			err = fmt.Errorf("is out of range: use %s or more, or 0 for no limit", FormatSize(low))
		}
		return FormatSize(n), err
	}
}

func anyDuration(text string) (string, error) {
	d, err := Duration(text)
	return d.String(), err
}

func delay(text string) (string, error) {
	d, err := Duration(text)
	if d > time.Second {
		err = errors.New("is out of range: use 0 to 1s")
	}
	return inASCII(d), err
}

func inASCII(d time.Duration) string { return strings.Replace(d.String(), "µ", "u", 1) }

// inMicros rounds up, so that a delay has an effect.
func inMicros(level string) string {
	d, _ := Duration(level) // delay has checked it
	return fmt.Sprint((d + time.Microsecond - 1).Microseconds())
}

func share(text string) (string, error) {
	v, err := strconv.ParseFloat(text, 64)
	switch {
	case err != nil:
		err = errors.New("is not a share: use 0 to 1")
	case !(v >= 0) || v > 1: // NaN too
		err = errors.New("is out of range: use 0 to 1")
	}
	return strconv.FormatFloat(v, 'f', -1, 64), err
}

func oneOf(levels ...string) parser {
	return func(text string) (string, error) {
		if !slices.Contains(levels, text) {
			return "", fmt.Errorf("is unknown: use %s", strings.Join(levels, " or "))
		}
		return text, nil
	}
}

// splitDirs splits at commas, except at those in the name of a directory that exists.
func splitDirs(text string) (dirs []string) {
	for parts := strings.Split(text, ","); len(parts) > 0; {
		n := len(parts)
		for ; n > 1; n-- {
			last, _, _ := strings.Cut(filepath.ToSlash(parts[n-1]), "/") // the run makes the directories below it
			if st, err := os.Stat(strings.Join(parts[:n-1], ",") + "," + last); err == nil && st.IsDir() {
				break
			}
		}
		dirs = append(dirs, strings.Join(parts[:n], ","))
		parts = parts[n:]
	}
	return dirs
}

// splitFiles splits paths at commas, unless the whole text is one.
func splitFiles(text string) []string {
	if _, err := os.Stat(text); err == nil {
		return []string{text}
	}
	return strings.Split(text, ",")
}

// splitBuilds splits paths at commas, unless the whole text is one. A build that is named twice, to see the noise of a
// machine, gets another spelling of its path, because cells must differ.
func splitBuilds(text string) (builds []string) {
	for _, build := range splitFiles(text) {
		for build = strings.TrimSpace(build); slices.Contains(builds, build); {
			dir, file := filepath.Split(build)
			build = dir + "./" + file
		}
		builds = append(builds, build)
	}
	return builds
}

// words labels a level by a format.
func words(format string) func(string) string {
	return func(level string) string { return fmt.Sprintf(format, level) }
}

// except is words, with another label for one level.
func except(format, special, label string) func(string) string {
	return func(level string) string {
		if level == special {
			return label
		}
		return fmt.Sprintf(format, level)
	}
}

func counted(noun string) func(string) string { return except("%s "+noun+"s", "1", "1 "+noun) }
