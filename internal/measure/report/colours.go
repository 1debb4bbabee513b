package report

import (
	"fmt"
	"slices"

	"rmq/internal/measure/factor"
	"rmq/internal/measure/results"
)

// systemColours is the number of colours; see style.css.
const systemColours = 12

// colourOf returns the colour that a system has in every chart of every run; false if it has none.
func colourOf(driver string) (int, bool) {
	colour := factor.SystemOf(driver).Colour
	return colour, colour > 0 || factor.IsRMQ(driver)
}

// colour returns the colour of the system of a cell. Unknown systems take the last ones that the run leaves free.
func (r *Renderer) colour(c results.Cell) int {
	if colour, ok := colourOf(c.Driver); ok {
		return colour
	}
	before := 0 // unknown systems
	var used []int
	for _, driver := range distinct(r.cells, levelOf("driver")) {
		if colour, ok := colourOf(driver); ok {
			used = append(used, colour)
		} else if driver < c.Driver {
			before++
		}
	}
	var free []int
	for colour := systemColours - 1; colour > 0; colour-- {
		if !slices.Contains(used, colour) {
			free = append(free, colour)
		}
	}
	return free[before%len(free)]
}

// dashes tell the lines of one system apart.
var dashes = []string{"", " dashed", " dotted", " dashdot"}

// Indexes of dashes.
const (
	dashed = 1
	dotted = 2
)

// lineClass returns the CSS class of the nth line of a colour.
func lineClass(colour, nth int) string {
	return fmt.Sprintf("system of%d%s", colour, dashes[nth%len(dashes)])
}
