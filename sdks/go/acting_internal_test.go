package kimberlite

import (
	"context"
	"errors"
	"runtime"
	"testing"
)

// The garbage collector releases the handle of a client from ActingFor, but not the connected
// client while such a client still uses it. A handle that is never released makes the test time
// out.
func TestActingClientsAreCollected(t *testing.T) {
	connected, err := Connect(Config{Addresses: []string{"memory:"}})
	if err != nil {
		t.Fatal(err)
	}
	kept, _ := connected.ActingFor("ann", "")
	forgotten, _ := kept.ActingFor("bob", "")
	borrowed := &Client{handle: forgotten.handle, queue: forgotten.queue}
	for err == nil {
		runtime.GC()
		_, err = borrowed.Streams(context.Background())
	}
	if !errors.Is(err, ErrClosed) {
		t.Error(err)
	}
	if _, err := kept.Streams(context.Background()); err != nil {
		t.Error(err)
	}
	kept.connected().Close()
}
