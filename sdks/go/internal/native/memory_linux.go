package native

import (
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// memory loads the library from a file that only exists in memory, so that it works without a
// folder that is writable and executable.
func memory(library []byte) []source {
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
		if _, err := file.Write(library); err != nil {
			return 0, err
		}
		return open(fmt.Sprintf("/proc/self/fd/%d", fd))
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
