package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"rmq/internal/measure/page"
	"rmq/internal/measure/report"
)

const svgUsage = "write the main chart to this `path`, or all charts if it is a directory or ends with a slash"

// chartsOf returns the charts of a run's page, and the index of the main one.
func chartsOf(r *report.Renderer) (images []page.Image, main int) {
	var html, durability strings.Builder
	_ = r.HTML(&html, report.HTMLOptions{LinkBase: "-"}) // Open has checked the files
	_ = r.Durability(&durability)                        // a builder takes every write
	images = page.Images(html.String())
	if durability.Len() > 0 && len(images) > 0 { // it has the notes that a page has around it
		images[0] = page.Image{Name: durabilityChart, SVG: durability.String()}
		return images, 0
	}
	return images, max(0, slices.IndexFunc(images, func(i page.Image) bool { return strings.HasPrefix(i.Name, "p99-latency-over-load") }))
}

// writeCharts implements --svg.
func writeCharts(stderr io.Writer, path string, images []page.Image, main int) error {
	if len(images) == 0 {
		return usage("--svg: this report has no chart: use --html or --md")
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

// writeFigure implements --x and --y: the table goes to md or else to stdout, and the figure to svg.
func writeFigure(stdout, stderr io.Writer, r *report.Renderer, x, y, svg, md string) error {
	f, err := r.Figure(x, y)
	if err != nil {
		return &exitError{exitUsage, err}
	}
	if err := writeFile(stderr, svg, f.SVG); err != nil {
		return err
	}
	if md == "" {
		return f.Table(stdout, page.ForTerminal)
	}
	return writeFile(stderr, md, func(w io.Writer) error { return f.Table(w, page.ForMarkdown) })
}
