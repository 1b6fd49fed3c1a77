package kimberlite_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/kimberlitedb/kimberlite-go"
)

// open connects to an in-memory database; a server's address works as well.
func open() *kimberlite.Client {
	config := kimberlite.Config{Addresses: []string{"memory:"}, TenantID: 1}
	client, err := kimberlite.Connect(config)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func Example() {
	ctx := context.Background()
	client := open()
	defer client.Close()
	streamID, err := client.CreateStream(ctx, "events", kimberlite.DataClassPHI)
	if err != nil {
		log.Fatal(err)
	}
	offset, err := client.Append(ctx, streamID, [][]byte{[]byte("event1"), []byte("event2")})
	if err != nil {
		log.Fatal(err)
	}
	events, err := client.Read(ctx, streamID, kimberlite.ReadOptions{FromOffset: 0, MaxEvents: 100})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(offset, len(events), string(events[1].Data))

	rows, err := client.Query(ctx, "SELECT id, data FROM events WHERE timestamp > ?", 1704067200)
	if err != nil {
		log.Fatal(err)
	}
	defer rows.Close()
	for rows.Next() {
		var id int64
		var data []byte
		if err := rows.Scan(&id, &data); err != nil {
			log.Fatal(err)
		}
		fmt.Println(id, string(data))
	}
	if err := rows.Err(); err != nil {
		log.Fatal(err)
	}
	// Output:
	// 0 2 event2
	// 0 event1
	// 1 event2
}

func ExampleQueryAs() {
	ctx := context.Background()
	client := open()
	defer client.Close()
	visits, err := client.CreateStream(ctx, "visits", kimberlite.DataClassPHI)
	if err != nil {
		log.Fatal(err)
	}
	checkUp := [][]byte{[]byte(`{"patient": 7, "reason": "check-up"}`)}
	if _, err := client.Append(ctx, visits, checkUp); err != nil {
		log.Fatal(err)
	}
	type visit struct {
		ID     kimberlite.Offset
		Reason string
	}
	found, err := kimberlite.QueryAs[visit](ctx, client,
		"SELECT id, data ->> '$.reason' AS reason FROM visits WHERE data ->> '$.patient' = ?", 7)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(found)
	// Output: [{0 check-up}]
}

func ExampleClient_EventsWith() {
	ctx := context.Background()
	client := open()
	defer client.Close()
	letters, err := client.CreateStream(ctx, "letters", kimberlite.DataClassNonPHI)
	if err != nil {
		log.Fatal(err)
	}
	events := [][]byte{[]byte("a"), []byte("b"), []byte("c")}
	if _, err := client.Append(ctx, letters, events); err != nil {
		log.Fatal(err)
	}
	for event, err := range client.EventsWith(ctx, letters, kimberlite.ReadParams{FromOffset: 1}) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(event.Offset, string(event.Data))
	}
	// Output:
	// 1 b
	// 2 c
}

func ExampleClient_Subscribe() {
	ctx := context.Background()
	client := open()
	defer client.Close()
	letters, err := client.CreateStream(ctx, "letters", kimberlite.DataClassNonPHI)
	if err != nil {
		log.Fatal(err)
	}
	subscription, err := client.Subscribe(ctx, letters, 0)
	if err != nil {
		log.Fatal(err)
	}
	defer subscription.Close()
	if _, err := client.Append(ctx, letters, [][]byte{[]byte("live")}); err != nil {
		log.Fatal(err)
	}
	for event, err := range subscription.Events(ctx) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(event.Offset, string(event.Data))
		break
	}
	// Output: 0 live
}

func ExampleExpectedOffset() {
	ctx := context.Background()
	client := open()
	defer client.Close()
	account, err := client.CreateStream(ctx, "account", kimberlite.DataClassNonPHI)
	if err != nil {
		log.Fatal(err)
	}
	for _, event := range []string{"open", "open again"} {
		_, err := client.Append(ctx, account, [][]byte{[]byte(event)}, kimberlite.ExpectedOffset(0))
		var refused *kimberlite.Error
		if errors.As(err, &refused) {
			fmt.Println(refused.Code.Name(), "the next offset is", refused.Value)
		}
	}
	// Output: OFFSET_MISMATCH the next offset is 1
}
