// Package host hides how Linux, macOS and Windows differ outside the store: processes, signals, clocks, file locks and the
// errors of sockets. Package vfs does the same for the store's files.
//
// # Files
//
//	errors         the errors of sockets, which have other numbers on Windows
//	descriptors_*  the descriptors that connections do not get
//	file_*         opening, locking and identifying files; free space
//	process_*      signals, children, and whether a process runs
//	statfs_*       the unit in which a file system counts its space
//	machine_*      memory, boot id and clocks
//	monotonic      the origin of the monotonic clock
//	socket_*       the unsent and the acknowledged bytes of a connection
//	sleep_*        sleeps that end on time
package host
