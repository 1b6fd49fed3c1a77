//go:build !linux

package native

// memory returns no source: only Linux has files that only exist in memory.
func (embedded) memory(opener) []source { return nil }

func evict([]byte) {}
