// Package mappedfile lines up fixed-size files so that they read as one endless range of bytes.
//
// A file is named by the offset of its first byte in twenty decimal digits, so a sorted listing
// is the queue. Every file has its full size from the moment it appears in the directory; the
// [Allocator] prepares the next one before it is needed. Bytes are visible to this process
// once written, and safe from power loss only after [MappedFile.Sync]. A retired file leaves the
// queue at once, and is deleted when its last reader has released it. The layout follows
// org.apache.rocketmq.store.MappedFileQueue.
//
// A [Writer] puts bytes into a file: with positioned writes by default, or, for comparison,
// with stores into a shared mapping or with direct I/O.
package mappedfile
