// Package page is the one model of what rmqbench and the fault tests show: titled blocks of text, lists, tables and charts.
//
// Each [Form] has one writer, which writes any page and escapes its text. The same page gives the same bytes.
//
// # Files
//
//	page table              the parts of a page; a column is one line in the function of its table
//	terminal markdown html  the writers
//	image                   charts as files
//	width                   the width of a terminal, and line breaks
package page
