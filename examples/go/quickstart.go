//go:build example

// The basics: write, read, follow live, query, query the past, verify.
//
//	go run quickstart.go [ADDRESS [TOKEN CA_FILE]]
//
// Without an address it uses an in-memory database. A second run on the same database adds to its
// data.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/kimberlitedb/kimberlite-go"
)

func main() {
	config := kimberlite.Config{
		Addresses: []string{argument(1, "memory:")},
		TenantID:  1,
		AuthToken: argument(2, ""),
		TLSCAFile: argument(3, ""),
	}
	if err := run(context.Background(), config); err != nil {
		log.Fatal(err)
	}
}

func argument(index int, fallback string) string {
	if len(os.Args) > index {
		return os.Args[index]
	}
	return fallback
}

func run(ctx context.Context, config kimberlite.Config) error {
	client, err := kimberlite.Connect(config)
	if err != nil {
		return err
	}
	defer client.Close()
	visits, err := client.CreateStream(ctx, "visits_go", kimberlite.DataClassPHI)
	if err != nil {
		return err
	}
	before, err := client.AppendEvents(ctx, visits,
		[]kimberlite.NewEvent{{Data: []byte(`{"patient": 7, "reason": "check-up"}`)}})
	if err != nil {
		return err
	}
	fracture := [][]byte{[]byte(`{"patient": 9, "reason": "fracture"}`)}
	if _, err := client.Append(ctx, visits, fracture); err != nil {
		return err
	}

	events, err := client.Read(ctx, visits,
		kimberlite.ReadOptions{FromOffset: before.FirstOffset, MaxEvents: 100})
	if err != nil {
		return err
	}
	for _, event := range events {
		fmt.Printf("read: offset %d at %s: %s\n",
			event.Offset, event.Timestamp.Format("15:04:05"), event.Data)
	}
	if err := follow(ctx, client, visits); err != nil {
		return err
	}

	type visit struct {
		ID     kimberlite.Offset
		Reason string
	}
	sql := "SELECT id, data ->> '$.reason' AS reason FROM visits_go WHERE data ->> '$.patient' = ?"
	found, err := kimberlite.QueryAs[visit](ctx, client, sql, 7)
	if err != nil {
		return err
	}
	fmt.Println("sql:", found)

	// The same query, as of the first append.
	rows, err := client.QueryAt(ctx, kimberlite.AtPosition(before.Position), sql, 7)
	if err != nil {
		return err
	}
	then, err := kimberlite.CollectRows[visit](rows)
	if err != nil {
		return err
	}
	fmt.Printf("sql as of position %d: %v\n", before.Position, then)

	// The server verifies the hash chain. This process can do so too, and need not trust the
	// server.
	server, err := client.Verify(ctx, visits)
	if err != nil {
		return err
	}
	local, err := client.VerifyLocally(ctx, visits)
	if err != nil {
		return err
	}
	fmt.Printf("verify: valid=%t, %d events, heads equal=%t\n",
		local.Valid, local.Count, local.Head == server.Head)
	return nil
}

// follow subscribes to the events from an offset on, and then to each new one.
func follow(ctx context.Context, client *kimberlite.Client, visits kimberlite.StreamID) error {
	info, err := client.StreamInfo(ctx, visits)
	if err != nil {
		return err
	}
	subscription, err := client.Subscribe(ctx, visits, info.NextOffset)
	if err != nil {
		return err
	}
	defer subscription.Close()
	awaited, err := client.Append(ctx, visits,
		[][]byte{[]byte(`{"patient": 7, "reason": "follow-up"}`)})
	if err != nil {
		return err
	}
	for event, err := range subscription.Events(ctx) {
		if err != nil {
			return err
		}
		fmt.Printf("live: offset %d: %s\n", event.Offset, event.Data)
		if event.Offset == awaited {
			break
		}
	}
	return nil
}
