package kimberlite

import (
	"runtime"
	"unsafe"
)

// pin returns a value's address for a struct of the C ABI, valid until the pinner is released.
func pin[T any](pinner *runtime.Pinner, value *T) uintptr {
	pinner.Pin(value)
	return uintptr(unsafe.Pointer(value))
}

// pinSlice returns NULL for an empty slice.
func pinSlice[T any](pinner *runtime.Pinner, values []T) uintptr {
	if len(values) == 0 {
		return 0
	}
	return pin(pinner, &values[0])
}

// pinText never returns NULL, which the library would read as an absent value.
func pinText(pinner *runtime.Pinner, text string) uintptr {
	return pinSlice(pinner, append([]byte(text), 0))
}
