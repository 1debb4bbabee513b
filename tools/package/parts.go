package main

import (
	"bytes"
	"debug/buildinfo"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	cdx "github.com/CycloneDX/cyclonedx-go"
)

// parts writes which modules the programs are made of, as the programs say themselves.
func (r *release) parts() (string, error) {
	found, err := filepath.Glob(filepath.Join(r.programs, "*", "*"))
	if err != nil {
		return "", err
	}
	var all []cdx.Component
	for _, program := range found {
		info, err := buildinfo.ReadFile(program)
		if err != nil {
			return "", err
		}
		for _, m := range info.Deps {
			if m.Replace != nil {
				m = m.Replace
			}
			url := "pkg:golang/" + m.Path + "@" + m.Version
			if !slices.ContainsFunc(all, func(c cdx.Component) bool { return c.PackageURL == url }) {
				all = append(all, cdx.Component{BOMRef: url, Type: cdx.ComponentTypeLibrary, Name: m.Path, Version: m.Version, PackageURL: url})
			}
		}
		std := cdx.Component{BOMRef: "pkg:golang/std@" + info.GoVersion, Type: cdx.ComponentTypeLibrary, Name: "std", Version: info.GoVersion, PackageURL: "pkg:golang/std@" + info.GoVersion}
		if !slices.ContainsFunc(all, func(c cdx.Component) bool { return c.BOMRef == std.BOMRef }) {
			all = append(all, std)
		}
	}
	slices.SortFunc(all, func(a, b cdx.Component) int { return strings.Compare(a.BOMRef, b.BOMRef) })
	bom := cdx.NewBOM()
	bom.Metadata = &cdx.Metadata{
		Timestamp: r.date.Format(time.RFC3339),
		Component: &cdx.Component{BOMRef: "rmq", Type: cdx.ComponentTypeApplication, Name: "rmq", Version: r.version},
	}
	bom.Components = &all
	var b bytes.Buffer
	if err := cdx.NewBOMEncoder(&b, cdx.BOMFileFormatJSON).SetPretty(true).Encode(bom); err != nil {
		return "", err
	}
	name := "rmq-" + r.fileVersion() + ".cdx.json"
	return name, os.WriteFile(filepath.Join(r.out, name), b.Bytes(), 0o644)
}
