// Package native loads the library and calls its C ABI without cgo.
package native

import (
	"errors"
	"fmt"
	"iter"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

// Variable is the environment variable with the path of a library to load instead of the embedded
// one.
const Variable = "KIMBERLITE_LIBRARY"

// embedded is a library inside the program. It is not compressed, because that would delay every
// start.
type embedded struct {
	name    string
	content []byte
}

// client and engine are this platform's libraries. They are set by a file that only packaged
// modules have.
var client, engine embedded

// opener loads the library at a path.
type opener func(path string) (uintptr, error)

// loaded lets calls skip the lock once the library is loaded.
var loaded atomic.Bool

// source is a place from which the library can be loaded.
type source struct {
	name string
	load func() (uintptr, error)
}

// VersionError reports a library with another version of the C ABI.
type VersionError struct{ Found uint32 }

func (e *VersionError) Error() string {
	return fmt.Sprintf("its C ABI has version %d, but this package needs %d", e.Found, SupportedABI)
}

// Load loads the library, which this package's functions need. It is loaded only once, and never
// unloaded. If every source fails, the error lists them all.
func Load() error {
	if loaded.Load() {
		return nil
	}
	return load()
}

var load = sync.OnceValue(func() error {
	if strconv.IntSize < 64 {
		return fmt.Errorf(
			"%s/%s is a 32-bit platform, but Kimberlite needs 64 bits", runtime.GOOS, runtime.GOARCH)
	}
	err := loadFrom(sources)
	evict(client.content)
	loaded.Store(err == nil)
	return err
})

// sources are tried in order. If the user has set a library, no other is tried.
func sources(try func(source) bool) {
	if path := os.Getenv(Variable); path != "" {
		try(source{path, func() (uintptr, error) { return open(path) }})
		return
	}
	if len(client.content) > 0 {
		client.sources(open)(try)
	}
}

// sources returns the places to which the library can be extracted.
func (e embedded) sources(open opener) iter.Seq[source] {
	return func(try func(source) bool) {
		// File names contain a checksum, which is not needed if the library loads from memory.
		for _, find := range []func(opener) []source{e.memory, e.files} {
			for _, source := range find(open) {
				if !try(source) {
					return
				}
			}
		}
	}
}

func loadFrom(sources iter.Seq[source]) error {
	var tried []string
	var causes []error
	for source := range sources {
		library, err := source.load()
		if err == nil {
			err = resolve(library)
		}
		if err == nil {
			return nil
		}
		tried = append(tried, fmt.Sprintf("\n  %s: %v", source.name, err))
		causes = append(causes, err)
	}
	platform := runtime.GOOS + "/" + runtime.GOARCH
	if len(tried) == 0 {
		return fmt.Errorf("this module has no library for %s; build one in the repository with "+
			"`cargo build --release -p kimberlite-ffi --lib`, and set %s to it", platform, Variable)
	}
	if runtime.GOOS == "linux" && os.Getenv(Variable) == "" {
		tried = append(tried, "\nA program for musl, as on Alpine, is built with `-tags musl`, "+
			"and one for glibc without.")
	}
	return &loadError{
		fmt.Sprintf("the library for %s could not be loaded; tried:%s",
			platform, strings.Join(tried, "")),
		errors.Join(causes...),
	}
}

// loadError has the causes of every source, but its text lists each only once.
type loadError struct {
	text  string
	cause error
}

func (e *loadError) Error() string { return e.text }
func (e *loadError) Unwrap() error { return e.cause }

// resolve finds every function. It checks the version first, because another version may lack other
// functions.
func resolve(library uintptr) error {
	for i := range symbols {
		address, err := symbol(library, symbols[i])
		if err != nil {
			return err
		}
		addresses[i] = address
		if i == inABIVersion {
			if found := ABIVersion(); found != SupportedABI {
				return &VersionError{found}
			}
		}
	}
	return nil
}
