package native

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// built returns the library that the tests are run with, or the module's.
func built(t *testing.T) []byte {
	t.Helper()
	if len(client.content) > 0 {
		return client.content
	}
	library, err := os.ReadFile(os.Getenv(Variable))
	if err != nil {
		t.Fatalf("%s must be the path of the library: %v", Variable, err)
	}
	return library
}

// alone loads a library from each source alone, and calls it.
func alone(t *testing.T, sources []source) {
	t.Helper()
	for _, one := range sources {
		if err := loadFrom(slices.Values([]source{one})); err != nil {
			t.Errorf("%s: %v", one.name, err)
		} else if version := CString(Version()); version == "" {
			t.Errorf("%s: the library has no version", one.name)
		}
	}
}

// The embedded library is loaded from memory if the system supports that, and otherwise from a
// private file, which is written once, and again if it was changed.
func TestEverySourceWorks(t *testing.T) {
	library := embedded{"library", built(t)}
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Setenv("TMPDIR", t.TempDir())
	alone(t, append(library.memory(open), library.files(open)...))

	// This replaces the file, because the loaded one is still in use.
	cached := library.files(open)[0].name
	err := errors.Join(os.Remove(cached), os.WriteFile(cached, []byte("damaged"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	alone(t, library.files(open)[:1])
	if now, err := os.ReadFile(cached); err != nil || len(now) != len(library.content) {
		t.Errorf("the damaged file has %d bytes now, %v", len(now), err)
	}
	entries, err := os.ReadDir(filepath.Dir(cached))
	if err != nil || len(entries) != 1 {
		t.Errorf("%v are next to the library, %v", entries, err)
	}
}

// A folder to which others can write is refused, because they could replace the library.
func TestForeignFoldersAreRefused(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	sources := embedded{"library", []byte("no library")}.files(open)
	folder := filepath.Dir(sources[0].name)
	if err := os.Mkdir(folder, 0o700); err != nil {
		t.Fatal(err)
	}
	// Mkdir cannot set this mode, because of the umask.
	if err := os.Chmod(folder, 0o777); err != nil {
		t.Fatal(err)
	}
	if _, err := sources[0].load(); err == nil || !strings.Contains(err.Error(), "only its owner") {
		t.Errorf("a folder writable by others returned %v", err)
	}
	if err := errors.Join(os.Remove(folder), os.Symlink(t.TempDir(), folder)); err != nil {
		t.Fatal(err)
	}
	if _, err := sources[0].load(); err == nil || !strings.Contains(err.Error(), "only its owner") {
		t.Errorf("a link returned %v", err)
	}
}

// If nothing can be loaded, the error lists each source and why it failed.
func TestEverySourceIsNamed(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing.so")
	text := filepath.Join(t.TempDir(), "text.so")
	if err := os.WriteFile(text, []byte("no library"), 0o600); err != nil {
		t.Fatal(err)
	}
	var sources []source
	for _, path := range []string{missing, text} {
		sources = append(sources, source{path, func() (uintptr, error) { return open(path) }})
	}
	t.Setenv(Variable, "")
	err := loadFrom(slices.Values(sources))
	if runtime.GOOS == "linux" && (err == nil || !strings.Contains(err.Error(), "-tags musl")) {
		t.Errorf("the usual cause is not named: %v", err)
	}
	for _, path := range []string{missing, text} {
		if err == nil || strings.Count(err.Error(), "\n  "+path+": ") != 1 {
			t.Errorf("%s is not named once: %v", path, err)
		}
	}
	err = loadFrom(slices.Values[[]source](nil))
	if err == nil || !strings.Contains(err.Error(), Variable) {
		t.Errorf("without a library, the error is %v", err)
	}
}

// A library that lacks a function, such as an older one, is refused with an error that names the
// function.
func TestAnotherLibraryIsRefused(t *testing.T) {
	other := source{"the C library", func() (uintptr, error) { return open("libc.so.6") }}
	err := loadFrom(slices.Values([]source{other}))
	if err == nil || !strings.Contains(err.Error(), symbols[0]) {
		t.Error(err)
	}
}
