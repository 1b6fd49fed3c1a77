//go:build example

// An audit trail: who read which patient's file, what was known when, and proof of integrity.
//
//	go run audit_trail.go [ADDRESS [TOKEN CA_FILE]]
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"

	"github.com/kimberlitedb/kimberlite-go"
)

type prescription struct {
	Patient int    `json:"patient"`
	Drug    string `json:"drug"`
	DoseMg  int    `json:"dose_mg"`
}

const doses = `
SELECT data ->> '$.patient' AS patient, data ->> '$.drug' AS drug, data ->> '$.dose_mg' AS dose_mg
FROM prescriptions WHERE data ->> '$.patient' = ? ORDER BY id`

func run(ctx context.Context, config kimberlite.Config) error {
	client, err := kimberlite.Connect(config)
	if err != nil {
		return err
	}
	defer client.Close()
	stream, err := client.CreateStream(ctx, "prescriptions", kimberlite.DataClassPHI)
	if err != nil {
		return err
	}
	var positions []kimberlite.Position
	for _, dose := range []prescription{
		{7, "amoxicillin", 500}, {7, "amoxicillin", 750}, {9, "ibuprofen", 400},
	} {
		event, err := json.Marshal(dose)
		if err != nil {
			return err
		}
		appended, err := client.AppendEvents(ctx, stream, []kimberlite.NewEvent{{Data: event}})
		if err != nil {
			return err
		}
		positions = append(positions, appended.Position)
	}

	now, err := kimberlite.QueryAs[prescription](ctx, client, doses, 7)
	if err != nil {
		return err
	}
	rows, err := client.QueryAt(ctx, kimberlite.AtPosition(positions[0]), doses, 7)
	if err != nil {
		return err
	}
	then, err := kimberlite.CollectRows[prescription](rows)
	if err != nil {
		return err
	}
	fmt.Println("now:", now)
	fmt.Println("then:", then)

	// Each read of protected health information is recorded before its first byte is sent.
	records, err := kimberlite.QueryAs[string](ctx, client,
		"SELECT data FROM _audit ORDER BY id DESC LIMIT 5")
	if err != nil {
		return err
	}
	for _, record := range records {
		fmt.Println("audit:", record)
	}

	// The server verifies the hash chain. This process does so too, and need not trust the server.
	server, err := client.Verify(ctx, stream)
	if err != nil {
		return err
	}
	local, err := client.VerifyLocally(ctx, stream)
	if err != nil {
		return err
	}
	fmt.Printf("proof: valid=%t, %d events, heads equal=%t\n",
		local.Valid, local.Count, local.Head == server.Head)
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
