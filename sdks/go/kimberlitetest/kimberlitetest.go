// Package kimberlitetest provides each test with its own database.
package kimberlitetest

import (
	"testing"

	"github.com/kimberlitedb/kimberlite-go"
)

// Open returns a client with an empty in-memory database, which is closed at the end of the test.
func Open(t testing.TB) *kimberlite.Client {
	t.Helper()
	return Connect(t, kimberlite.Config{Addresses: []string{"memory:?allow_removal=lazy"}})
}

// Connect returns a client that is closed at the end of the test. Use the address
// "embedded:"+t.TempDir() for a database in a folder, or "memory:"+t.Name() to share one between
// clients.
func Connect(t testing.TB, config kimberlite.Config) *kimberlite.Client {
	t.Helper()
	client, err := kimberlite.Connect(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := client.Close(); err != nil {
			t.Error(err)
		}
	})
	return client
}
