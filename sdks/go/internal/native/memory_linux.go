package native

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// memoryFiles counts the files in memory that have been loaded.
var memoryFiles atomic.Int32

// memory loads the library from a file that only exists in memory, so that it works without a
// folder that is writable and executable.
func (e embedded) memory(open opener) []source {
	return []source{{"a file in memory", func() (uintptr, error) {
		// Kernels before 6.3 do not support MFD_EXEC, and treat every such file as executable.
		fd, err := unix.MemfdCreate("kimberlite", unix.MFD_CLOEXEC|unix.MFD_EXEC)
		if errors.Is(err, unix.EINVAL) {
			fd, err = unix.MemfdCreate("kimberlite", unix.MFD_CLOEXEC)
		}
		if err != nil {
			return 0, fmt.Errorf("memfd_create: %w", err)
		}
		file := os.NewFile(uintptr(fd), "kimberlite")
		// The library remains loaded without the descriptor.
		defer file.Close()
		if _, err := file.Write(e.content); err != nil {
			return 0, err
		}
		// The engine library can get the same descriptor as the client library, and for a path that
		// it has seen, glibc returns the earlier library. The dots make each path unique.
		dots := strings.Repeat("./", int(memoryFiles.Add(1))-1)
		return open(fmt.Sprintf("/proc/self/fd/%s%d", dots, fd))
	}}}
}

// evict removes the embedded library, which is no longer needed, from the resident memory.
func evict(library []byte) {
	page := os.Getpagesize()
	start := int(-uintptr(unsafe.Pointer(unsafe.SliceData(library))) % uintptr(page))
	if size := (len(library) - start) / page * page; size > 0 {
		// A failure only costs memory.
		_ = unix.Madvise(library[start:start+size], unix.MADV_DONTNEED)
	}
}
