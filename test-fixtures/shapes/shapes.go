// The released structs without a blank field still accept unkeyed literals. The generated structs
// have always had a blank field.
package main

import (
	"fmt"
	"time"

	k "github.com/kimberlitedb/kimberlite-go"
)

var now = time.Now()

var _ = []any{
	k.AppendKey{1, 2},
	k.AppendResult{1, 2, now, 3},
	k.Attributes{"", "", "", now, "", nil},
	k.Column{"", ""},
	k.Event{1, now, nil, nil},
	k.Filter{k.Only("a"), k.Only("b")},
	k.NewEvent{nil, "", "", "", now, ""},
	k.QueryOptions{k.Moment{}, 1, true, true},
	k.ReadOptions{1, 2, 3, 4, true},
	k.ReaderInfo{"", "", k.Place{}, 1, time.Second, true},
	k.Source{1, "", 2, "", "", ""},
	k.StreamInfo{1, "", k.DataClassPHI, 2, 3, now, now, k.Hash{}},
	k.TransactResult{nil, now, 1},
	k.Verification{true, 1, 2, k.Hash{}, 3},
}

func main() {
	fmt.Println("the shapes are unchanged")
}
