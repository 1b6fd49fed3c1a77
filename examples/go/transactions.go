//go:build example

// Streams that change together: an order, a transfer, and a rule of uniqueness.
//
//	go run transactions.go [ADDRESS [TOKEN CA_FILE]]
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/kimberlitedb/kimberlite-go"
)

// streams are the streams as the program has seen them, by name.
type streams map[string]kimberlite.StreamInfo

func order(ctx context.Context, client *kimberlite.Client, seen streams) error {
	stock, orders := seen["stock"], seen["orders"]
	// cut-begin order
	result, err := client.Transact(ctx,
		kimberlite.AppendTo(stock.ID, [][]byte{[]byte(`{"lamps": -1}`)},
			kimberlite.ExpectedOffset(stock.NextOffset)),
		kimberlite.AppendTo(orders.ID, [][]byte{[]byte(`{"item": "lamp"}`)}),
	)
	if err != nil {
		return err
	}
	fmt.Println(result.FirstOffsets)
	// cut-end
	return nil
}

func transfer(ctx context.Context, client *kimberlite.Client, seen streams) error {
	// cut-begin transfer
	payer, payee, frozen := seen["account-1"], seen["account-2"], seen["frozen"]
	_, err := client.Transact(ctx,
		kimberlite.AppendTo(payer.ID, [][]byte{[]byte(`{"amount": -30}`)},
			kimberlite.ExpectedOffset(payer.NextOffset)),
		kimberlite.AppendTo(payee.ID, [][]byte{[]byte(`{"amount": 30}`)},
			kimberlite.ExpectedOffset(payee.NextOffset)),
		kimberlite.Unchanged(frozen.ID, frozen.NextOffset),
	)
	// cut-end
	return err
}

func unique(ctx context.Context, client *kimberlite.Client, users kimberlite.StreamID) error {
	// cut-begin unique
	options := kimberlite.CreateIndexOptions{Unique: true}
	if _, err := client.CreateIndex(ctx, "users", "email", options); err != nil {
		return err
	}
	for _, user := range []string{"user/1", "user/2"} {
		event := kimberlite.NewEvent{Data: []byte(`{"email": "ann@example.com"}`), Subject: user}
		_, err := client.AppendEvents(ctx, users, []kimberlite.NewEvent{event})
		var failure *kimberlite.Error
		if errors.As(err, &failure) && failure.Reason == kimberlite.ErrorReasonValueTaken {
			fmt.Println("the address is taken")
		} else if err != nil {
			return err
		}
	}
	// cut-end
	return nil
}

func run(ctx context.Context, config kimberlite.Config) error {
	client, err := kimberlite.Connect(config)
	if err != nil {
		return err
	}
	defer client.Close()
	seen := streams{}
	for _, name := range []string{"stock", "orders", "account-1", "account-2", "frozen", "users"} {
		id, err := client.CreateStream(ctx, name, kimberlite.DataClassNonPHI)
		if err == nil && name == "stock" {
			_, err = client.Append(ctx, id, [][]byte{[]byte(`{"lamps": 5}`)})
		}
		if err != nil {
			return err
		}
		if seen[name], err = client.StreamInfo(ctx, id); err != nil {
			return err
		}
	}
	if err := order(ctx, client, seen); err != nil {
		return err
	}
	if err := transfer(ctx, client, seen); err != nil {
		return err
	}
	return unique(ctx, client, seen["users"].ID)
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
