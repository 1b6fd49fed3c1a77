//go:build example

// A subscriber that follows a stream while others write, stops, and continues where it stopped.
//
//	go run live_subscription.go [ADDRESS [TOKEN CA_FILE]]
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/kimberlitedb/kimberlite-go"
)

const writers, readings = 3, 100

func run(ctx context.Context, config kimberlite.Config) error {
	client, err := kimberlite.Connect(config)
	if err != nil {
		return err
	}
	defer client.Close()
	monitor, err := client.CreateStream(ctx, "monitor", kimberlite.DataClassNonPHI)
	if err != nil {
		return err
	}
	start, err := client.StreamInfo(ctx, monitor)
	if err != nil {
		return err
	}

	written := make(chan error, writers)
	for writer := range writers {
		go func() { written <- write(ctx, client, monitor, writer) }()
	}
	// Keep the next offset to stop and continue later, without skipping or repeating an event. The
	// last commit time reveals a restore from an older copy.
	next := kimberlite.SubscribeParams{FromOffset: start.NextOffset}
	for _, count := range []kimberlite.Offset{writers * readings / 2, writers * readings} {
		if next, err = follow(ctx, client, monitor, next, start.NextOffset+count); err != nil {
			return err
		}
		fmt.Printf("followed up to offset %d\n", next.FromOffset)
	}
	var failures []error
	for range writers {
		failures = append(failures, <-written)
	}
	return errors.Join(failures...)
}

func write(
	ctx context.Context, client *kimberlite.Client, monitor kimberlite.StreamID, writer int,
) error {
	for reading := range readings {
		event := fmt.Appendf(nil, `{"bed": %d, "reading": %d}`, writer, reading)
		if _, err := client.Append(ctx, monitor, [][]byte{event}); err != nil {
			return err
		}
	}
	return nil
}

// follow handles the events from one offset up to another, and returns where to continue.
func follow(
	ctx context.Context, client *kimberlite.Client,
	monitor kimberlite.StreamID, from kimberlite.SubscribeParams, end kimberlite.Offset,
) (kimberlite.SubscribeParams, error) {
	subscription, err := client.SubscribeWith(ctx, monitor, from)
	if err != nil {
		return from, err
	}
	defer subscription.Close()
	for event, err := range subscription.Events(ctx) {
		if err != nil {
			return from, err
		}
		if event.Offset != from.FromOffset {
			return from, fmt.Errorf("got offset %d instead of %d", event.Offset, from.FromOffset)
		}
		from.FromOffset, from.LastTimestamp = event.Offset+1, event.Timestamp
		if from.FromOffset == end {
			break
		}
	}
	return from, nil
}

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
