package host

import (
	"crypto/rand"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

var (
	kernel32         = windows.NewLazySystemDLL("kernel32.dll")
	memoryStatus     = kernel32.NewProc("GlobalMemoryStatusEx")
	counter          = kernel32.NewProc("QueryPerformanceCounter")
	counterFrequency = kernel32.NewProc("QueryPerformanceFrequency")
)

// Memory returns the bytes of memory of this machine, 0 if they are not known.
func Memory() int64 {
	var status struct { // MEMORYSTATUSEX
		length, load uint32
		physical     uint64
		_            [6]uint64
	}
	status.length = uint32(unsafe.Sizeof(status))
	_, _, _ = memoryStatus.Call(uintptr(unsafe.Pointer(&status))) // physical stays 0 after an error
	return int64(status.physical)
}

// BootID is new in each process, because Windows documents no id of a boot. So a store treats every crash as one that may
// have emptied the page cache, which is the safe assumption.
func BootID() string { return processID() }

var processID = sync.OnceValue(rand.Text)

var ticksPerSecond = sync.OnceValue(func() (n int64) {
	_, _, _ = counterFrequency.Call(uintptr(unsafe.Pointer(&n))) // it never fails
	return n
})

// Monotonic returns the time of a clock that all processes of this host share, and that never goes back.
func Monotonic() time.Duration {
	var ticks int64
	_, _, _ = counter.Call(uintptr(unsafe.Pointer(&ticks))) // it never fails
	rate := ticksPerSecond()
	return time.Duration(ticks/rate)*time.Second + time.Duration(ticks%rate)*time.Second/time.Duration(rate)
}

// ProcessCPU returns the CPU time of this process.
func ProcessCPU() time.Duration {
	var created, ended, kernel, user windows.Filetime
	if windows.GetProcessTimes(windows.CurrentProcess(), &created, &ended, &kernel, &user) != nil {
		return 0
	}
	span := func(t windows.Filetime) time.Duration {
		return time.Duration(int64(t.HighDateTime)<<32|int64(t.LowDateTime)) * 100
	}
	return span(kernel) + span(user)
}

// ThreadCPU returns 0: the thread clock of Windows advances in steps of 16 ms, too coarse for the cost of a call.
func ThreadCPU() time.Duration { return 0 }

// ContextSwitches returns 0: the number is not known.
func ContextSwitches() int64 { return 0 }
