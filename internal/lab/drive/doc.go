// Package drive makes a drive with a write cache that loses its power on command, for unmodified servers of any
// language.
//
//	server → ext4 → loop device → one file of a FUSE file system → image
//
// The kernel turns a flush of the device into an fsync of the file. Everything written since the last flush is in the
// drive's cache, of which a cut keeps a random part or nothing.
//
// Start servers with their data below [Drive.Path]. For a power cut send SIGKILL to all of them, call [Drive.Cut],
// wait for their end, call [Drive.Restore], and start them again. A server that reads the boot id of the machine has
// to find another one.
//
//	drive.go    the drive as its user sees it
//	loop.go     loop device and ext4
//	serve.go    the process that serves the FUSE file system, and cleans up
//	image.go    the image, and what a cut takes from it
//	remains.go  removes drives whose process was killed
//	loss.go     the report of a cut
//	other.go    other systems than Linux have no drive
package drive
