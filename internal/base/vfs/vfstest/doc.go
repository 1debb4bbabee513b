// Package vfstest has file systems that fail and lose power. No program that ships links it.
//
// [Heap] keeps its files in memory, each with the copy that would survive a power cut, and hands out images of them.
// [Faulty] wraps another file system and makes the n-th operation fail, stall or stop half-way.
// [Cut] decides what a power cut leaves, for Heap and for package powercut.
package vfstest
