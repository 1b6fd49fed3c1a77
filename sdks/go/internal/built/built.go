// Package built finds the library that Cargo built, for the tests of this module.
package built

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// Use makes the tests, and the programs that they start, load that library, unless the environment
// names another. Outside the repository it does nothing, because packaged modules embed theirs.
func Use() {
	_, file, _, _ := runtime.Caller(0)
	repository := filepath.Join(filepath.Dir(file), "../../../..")
	_, err := os.Stat(filepath.Join(repository, "crates/kimberlite-ffi"))
	if err != nil || os.Getenv(native.Variable) != "" {
		return
	}
	names := map[string]string{"darwin": "libkimberlite_ffi.dylib", "windows": "kimberlite_ffi.dll"}
	library := filepath.Join(
		cmp.Or(os.Getenv("CARGO_TARGET_DIR"), filepath.Join(repository, "target")),
		"debug", cmp.Or(names[runtime.GOOS], "libkimberlite_ffi.so"))
	if _, err := os.Stat(library); err != nil {
		fmt.Fprintf(os.Stderr, "%s is missing; build it with: cargo xtask build\n", library)
		os.Exit(1)
	}
	if err := os.Setenv(native.Variable, library); err != nil {
		panic(err)
	}
}
