//go:build example

// A service: typed events, a command, and three workers that keep a read model.
//
//	go run service.go
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

// cut-begin define
type deposited struct {
	Amount int64 `json:"amount"`
}

type withdrawn struct {
	Amount int64 `json:"amount"`
}

func evolve(balance int64, event any) int64 {
	switch event := event.(type) {
	case deposited:
		balance += event.Amount
	case withdrawn:
		balance -= event.Amount
	}
	return balance
}

func withdraw(balance, amount int64) ([]any, error) {
	if balance < amount {
		return nil, errors.New("insufficient funds")
	}
	return []any{withdrawn{amount}}, nil
}

var codec = must(kimberlite.NewEventCodec(kimberlite.EventTypes[any]{
	Types: map[string]any{"deposited": deposited{}, "withdrawn": withdrawn{}},
}))

var account = kimberlite.Aggregate[int64, any]{
	Codec: codec, Evolve: evolve, CreateStream: kimberlite.Ptr(kimberlite.DataClassNonPHI),
}

// cut-end

// cut-begin consume
// A row is keyed by its event, so that a repeated delivery changes nothing.
type key struct {
	stream kimberlite.StreamID
	offset kimberlite.Offset
}

var rows sync.Map

func record(_ context.Context, change any, event kimberlite.Event) error {
	rows.Store(key{event.StreamID(), event.Offset}, evolve(0, change))
	return nil
}

func forget(_ context.Context, notice kimberlite.RemovalNotice) error {
	for _, removed := range notice.Ranges {
		for offset := removed.FirstOffset; offset < removed.EndOffset; offset++ {
			rows.Delete(key{notice.StreamID, offset})
		}
	}
	return nil
}

func work(ctx context.Context, client *kimberlite.Client) error {
	return client.Consume(ctx, "statements", codec.Handler(record),
		kimberlite.ConsumeParams{OnRemoval: forget, MaxAttempts: 3})
}

// cut-end

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func summary() (count int, total int64) {
	for _, amount := range rows.Range {
		count, total = count+1, total+amount.(int64)
	}
	return count, total
}

func testWithoutDatabase(ctx context.Context) {
	event := kimberlitetest.RecordedEvent(must(codec.Encode(must(withdraw(100, 30))[0])), 0)
	must(0, codec.Handler(record)(ctx, event))
	if _, total := summary(); total != -30 {
		log.Fatal("the total is ", total)
	}
	rows.Clear()
}

func main() {
	ctx, stop := context.WithTimeout(context.Background(), 100*time.Second)
	testWithoutDatabase(ctx)
	client := must(kimberlite.Connect(kimberlite.Config{Addresses: []string{"memory:?allow_removal"}}))
	defer client.Close()
	ended := make(chan error)
	for range 3 {
		go func() { ended <- work(ctx, client) }()
	}
	for _, subject := range []string{"account/1", "account/2", "account/3"} {
		// cut-begin execute
		id := kimberlite.OfSubject("accounts", subject)
		must(account.Execute(ctx, client, id, nil,
			func(int64) ([]any, error) { return []any{deposited{100}}, nil }))
		// If the request is repeated, its id prevents a second withdrawal.
		body := []byte(`{"withdraw": 30}`)
		request := kimberlite.CommandParams{RequestID: "withdrawal-1", Fingerprint: body}
		done := must(account.ExecuteWith(ctx, client, id, nil, request,
			func(balance int64) ([]any, error) { return withdraw(balance, 30) }))
		must(client.WaitForReader(ctx, "statements", done.CommitPosition))
		// cut-end
	}
	poison := kimberlite.NewEvent{Data: []byte("not JSON"), Type: "deposited", Subject: "account/1"}
	must(client.AppendNamed(ctx, "accounts", []kimberlite.NewEvent{poison}))
	erased := must(client.EraseSubject(ctx, "ticket-1", "account/2",
		kimberlite.EraseSubjectOptions{}))
	must(client.WaitForReader(ctx, "statements", erased.Position))
	count, total := summary()
	parked := must(client.GroupStatus(ctx, "statements")).Parked
	fmt.Printf("rows: %d, total: %d, parked: %d\n", count, total, len(parked))
	stop()
	must(0, errors.Join(<-ended, <-ended, <-ended))
}
