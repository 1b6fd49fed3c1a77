package main

import (
	"strconv"
	"strings"
	"testing"
)

func appended(client int, value uint64, begin, end int64, offset uint64) call {
	return call{Client: client, Op: "append", Value: value, Begin: begin, End: end, Offset: &offset}
}

func read(client int, begin, end int64, s state) call {
	digest := strconv.FormatUint(s.digest, 10)
	return call{Client: client, Op: "read", Begin: begin, End: end, Length: s.length, Digest: digest}
}

func final(values ...uint64) call {
	return call{Op: "final", Begin: 100, End: 101, Values: values}
}

// Possible histories pass, and each kind of inconsistency is found.
func TestCheck(t *testing.T) {
	empty := state{0, fnvOffset}
	one := empty.extended(1)
	both := one.extended(2)
	unknown := call{Client: 2, Op: "append", Value: 2, Begin: 12, End: 13, Unknown: true, Error: "TIMEOUT"}
	rejected := call{Client: 2, Op: "append", Value: 9, Begin: 12, End: 13, Error: "OVERLOADED"}
	first := appended(1, 1, 0, 10, 0)
	cases := []struct {
		name, want string
		calls      []call
	}{
		{"in order", "", []call{first, read(2, 11, 12, one), final(1)}},
		{"at once", "", []call{first, read(2, 1, 2, empty), read(2, 3, 4, one), final(1)}},
		{"unknown, done", "", []call{first, unknown, read(3, 20, 21, both), final(1, 2)}},
		{"unknown, done late", "", []call{first, unknown, read(3, 20, 21, one), final(1, 2)}},
		{"unknown, not done", "", []call{first, unknown, read(3, 20, 21, one), final(1)}},
		{"rejected", "", []call{first, rejected, read(3, 20, 21, one), final(1)}},
		{"stale read", "Illegal", []call{first, read(2, 11, 12, empty), final(1)}},
		{"back in time", "Illegal", []call{first, read(2, 1, 2, one), read(3, 3, 4, empty), final(1)}},
		{"read, then undone", "Illegal", []call{first, unknown, read(3, 20, 21, both), final(1)}},
		{"never appended", "Illegal", []call{first, final(1, 5)}},
		{"lost", "not there", []call{first, appended(1, 2, 11, 12, 0), final(2)}},
		{"moved", "not there", []call{first, unknown, final(2, 1)}},
		{"duplicated", "twice", []call{first, final(1, 1)}},
		{"rejected, but done", "rejected", []call{first, rejected, final(1, 9)}},
		{"cut short", "final content", []call{first, read(2, 11, 12, one)}},
	}
	for _, c := range cases {
		err := check(c.calls)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}
