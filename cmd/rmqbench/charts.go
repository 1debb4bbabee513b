package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"rmq/internal/measure/page"
)

const svgUsage = "write the main chart to this `path`, or all charts if it is a directory or ends with a slash"

// writeCharts implements --svg for the charts of a page. durability is the image that replaces its first chart, or nil.
func writeCharts(stderr io.Writer, path string, html func(io.Writer) error, durability []byte) error {
	var b strings.Builder
	if err := html(&b); err != nil {
		return err
	}
	images := page.Images(b.String())
	if len(images) == 0 {
		return usage("--svg: this report has no chart: use --html or --md")
	}
	main := max(0, slices.IndexFunc(images, func(i page.Image) bool { return strings.HasPrefix(i.Name, "p99-latency-over-load") }))
	if len(durability) > 0 {
		main = 0
		images[main] = page.Image{Name: durabilityChart, SVG: string(durability)}
	}

	info, err := os.Stat(path)
	if isDir := err == nil && info.IsDir() || os.IsPathSeparator(path[len(path)-1]); !isDir {
		return writeFile(stderr, path, copyOf([]byte(images[main].SVG)))
	}
	if err := os.MkdirAll(path, 0o755); err != nil {
		return usage("--svg: %v: choose a directory that can be written", err)
	}
	for _, image := range images {
		if err := writeFile(io.Discard, filepath.Join(path, image.Name), copyOf([]byte(image.SVG))); err != nil {
			return err
		}
	}
	fmt.Fprintln(stderr, "rmqbench: wrote all charts to", path)
	return nil
}

// durabilityOf returns the durability chart of the results in dir, with the notes that a page has around it; nil without one.
func durabilityOf(dir string) []byte {
	var chart bytes.Buffer
	if r, err := openRun(dir); err == nil { // their page reports the error
		_ = r.Durability(&chart) // a buffer takes every write
	}
	return chart.Bytes()
}
