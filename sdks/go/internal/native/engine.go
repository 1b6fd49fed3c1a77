package native

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"unsafe"
)

// supplying keeps concurrent connections from extracting the engine library twice.
var supplying sync.Mutex

// SupplyEngine extracts the embedded engine library and passes its path to load, if the address
// needs it. A library that the user has chosen finds the engine library in its own directory.
func SupplyEngine(address string, load func(path string) error) error {
	needed := func() bool {
		return EngineIsNeeded(unsafe.StringData(address), uintptr(len(address)))
	}
	if len(engine.content) == 0 || os.Getenv(Variable) != "" || !needed() {
		return nil
	}
	supplying.Lock()
	defer supplying.Unlock()
	if !needed() {
		return nil
	}
	defer evict(engine.content)
	var tried strings.Builder
	open := func(path string) (uintptr, error) { return 0, load(path) }
	for source := range engine.sources(open) {
		_, err := source.load()
		if err == nil {
			return nil
		}
		fmt.Fprintf(&tried, "\n  %s: %v", source.name, err)
	}
	return fmt.Errorf("the engine library could not be loaded; tried:%s", &tried)
}
