//go:build example

// Typed events, and a command that loads a state, decides and appends.
//
//	go run aggregates.go
package main

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/kimberlitedb/kimberlite-go"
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

func newAccount() (kimberlite.Aggregate[int64, any], error) {
	codec, err := kimberlite.NewEventCodec(kimberlite.EventTypes[any]{
		Types: map[string]any{"deposited": deposited{}, "withdrawn": withdrawn{}},
	})
	return kimberlite.Aggregate[int64, any]{Codec: codec, Evolve: evolve}, err
}

// cut-end

func run(ctx context.Context) error {
	account, err := newAccount()
	if err != nil {
		return err
	}
	client, err := kimberlite.Connect(kimberlite.Config{Addresses: []string{"memory:"}})
	if err != nil {
		return err
	}
	defer client.Close()
	accounts, err := client.CreateStream(ctx, "accounts", kimberlite.DataClassNonPHI)
	if err != nil {
		return err
	}
	_, err = account.Execute(ctx, client, kimberlite.OfSubject(accounts, "account/7"), nil,
		func(int64) ([]any, error) { return []any{deposited{100}}, nil })
	if err != nil {
		return err
	}
	// cut-begin execute
	id := kimberlite.OfSubject(accounts, "account/7")
	after, err := account.Execute(ctx, client, id, nil, func(balance int64) ([]any, error) {
		if balance < 30 {
			return nil, errors.New("insufficient funds")
		}
		return []any{withdrawn{30}}, nil
	})
	// cut-end
	if err != nil {
		return err
	}
	fmt.Println("balance:", after.State)
	return nil
}

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}
