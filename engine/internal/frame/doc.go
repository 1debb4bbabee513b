// Package frame reads and verifies the frames of a log: records, blanks, and the units of a [Framing].
//
// A [Scanner] is the one reader. Its [Source] decides whether the bytes come from the tail cache, a mapping, a file, the device or
// a replica. Recovery, dispatch, repair, rebuilds and the offline tools that write all use it.
package frame
