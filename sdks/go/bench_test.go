package kimberlite_test

import (
	"testing"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

// filled creates a stream with 100,000 events of 100 bytes.
func filled(b *testing.B, client *kimberlite.Client) kimberlite.StreamID {
	id := stream(b, client)
	events := make([][]byte, 10_000)
	for i := range events {
		events[i] = make([]byte, 100)
	}
	for range 10 {
		if _, err := client.Append(background, id, events); err != nil {
			b.Fatal(err)
		}
	}
	return id
}

func BenchmarkAppend(b *testing.B) {
	client := kimberlitetest.Open(b)
	id, one := stream(b, client), [][]byte{make([]byte, 100)}
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N {
		if _, err := client.Append(background, id, one); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkRead(b *testing.B) {
	client := kimberlitetest.Open(b)
	id := stream(b, client, "one")
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N {
		if _, err := client.Read(background, id, kimberlite.ReadOptions{}); err != nil {
			b.Fatal(err)
		}
	}
}

// Each iteration reads 100,000 events.
func BenchmarkEvents(b *testing.B) {
	client := kimberlitetest.Open(b)
	id := filled(b, client)
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N {
		for _, err := range client.EventsWith(background, id, kimberlite.ReadParams{}) {
			if err != nil {
				b.Fatal(err)
			}
		}
	}
}

// Each iteration reads 100,000 rows.
func BenchmarkRows(b *testing.B) {
	client := kimberlitetest.Open(b)
	filled(b, client)
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N {
		rows, err := client.QueryWith(background, kimberlite.QueryOptions{Batches: true},
			"SELECT id, timestamp, data FROM events")
		if err != nil {
			b.Fatal(err)
		}
		var id, timestamp int64
		var data []byte
		for rows.Next() {
			if err := rows.Scan(&id, &timestamp, &data); err != nil {
				b.Fatal(err)
			}
		}
		if err := rows.Err(); err != nil {
			b.Fatal(err)
		}
	}
}
