//go:build example

// Safe retries, a condition on one subject, reading backwards, and a subscription's state.
//
//	go run consumers.go [ADDRESS [TOKEN CA_FILE]]
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
)

func idempotent(ctx context.Context, client *kimberlite.Client, ledger kimberlite.StreamID) error {
	// cut-begin idempotent
	deposit := []kimberlite.NewEvent{
		{Data: []byte(`{"amount": 100}`), Subject: "account/7", EventID: "deposit-1"},
	}
	first, err := client.AppendEvents(ctx, ledger, deposit, kimberlite.Idempotent())
	if err != nil {
		return err
	}
	// A retry, even from another process, returns the first result.
	var repeat kimberlite.Repeat
	again, err := client.AppendEvents(ctx, ledger, deposit,
		kimberlite.Idempotent(), kimberlite.ReportRepeat(&repeat))
	// cut-end
	if err == nil && (again != first || repeat != kimberlite.RepeatYes) {
		return errors.New("the deposit was appended twice")
	}
	return err
}

func condition(ctx context.Context, client *kimberlite.Client, ledger kimberlite.StreamID) error {
	// cut-begin condition
	account := kimberlite.Filter{Subjects: kimberlite.Only("account/7")}
	latest, err := client.ReadWith(ctx, ledger,
		kimberlite.ReadParams{Filter: &account, Backwards: true, MaxEvents: 1})
	if err != nil {
		return err
	}
	unchanged := kimberlite.Conditions(
		kimberlite.SubjectCondition{Subject: "account/7", SinceOffset: latest.StreamEndOffset})
	withdrawal := []kimberlite.NewEvent{{Data: []byte(`{"amount": -30}`), Subject: "account/7"}}
	// This returns ErrOffsetMismatch if the account has changed since the read.
	_, err = client.AppendEvents(ctx, ledger, withdrawal, unchanged)
	// cut-end
	if err != nil {
		return err
	}
	_, err = client.AppendEvents(ctx, ledger, withdrawal, unchanged)
	if !errors.Is(err, kimberlite.ErrOffsetMismatch) {
		return fmt.Errorf("a stale condition returned %v", err)
	}
	return nil
}

func backwards(ctx context.Context, client *kimberlite.Client, ledger kimberlite.StreamID) error {
	// cut-begin backwards
	page, err := client.ReadWith(ctx, ledger, kimberlite.ReadParams{Backwards: true, MaxEvents: 10})
	if err != nil {
		return err
	}
	for _, event := range page.Events() {
		fmt.Println(event.Offset, string(event.Data))
	}
	// cut-end
	if page.Event(0).Offset != page.StreamEndOffset-1 {
		return errors.New("the newest event is not first")
	}
	return nil
}

func state(ctx context.Context, client *kimberlite.Client, ledger kimberlite.StreamID) error {
	// cut-begin state
	subscription, err := client.SubscribeWith(ctx, ledger, kimberlite.SubscribeParams{
		OnState: func(state kimberlite.SubscriptionState) { log.Println("ledger:", state) },
	})
	if err != nil {
		return err
	}
	defer subscription.Close()
	count := 0
	for subscription.State() != kimberlite.SubscriptionStateCaughtUp {
		brief, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		events, err := subscription.Next(brief)
		cancel()
		if err != nil && (ctx.Err() != nil || !errors.Is(err, kimberlite.ErrTimeout)) {
			return err
		}
		count += len(events)
	}
	fmt.Println("caught up after", count, "events")
	// cut-end
	return nil
}

func run(ctx context.Context, config kimberlite.Config) error {
	client, err := kimberlite.Connect(config)
	if err != nil {
		return err
	}
	defer client.Close()
	ledger, err := client.CreateStream(ctx, "ledger", kimberlite.DataClassNonPHI)
	if err != nil {
		return err
	}
	type part func(context.Context, *kimberlite.Client, kimberlite.StreamID) error
	for _, show := range []part{state, idempotent, condition, backwards, state} {
		if err := show(ctx, client, ledger); err != nil {
			return err
		}
	}
	return nil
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
