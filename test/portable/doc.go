// Package portable runs the programs for Windows under Wine: make wine-test.
package portable
