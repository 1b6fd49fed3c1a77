//go:build !linux

package native

// memory returns no source: only Linux has files that only exist in memory.
func memory([]byte) []source { return nil }

func evict([]byte) {}
