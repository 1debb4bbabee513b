// Package compat has the tests that open the stores of earlier releases, and those that the Apache classes made. They are
// in testdata, whose README names the origin of each, and need no Java.
package compat
