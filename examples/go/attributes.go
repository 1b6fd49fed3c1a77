//go:build example

// Events that say what they are: attributes, CloudEvents in JSON, filters, and who wrote them.
//
//	go run attributes.go [ADDRESS [TOKEN CA_FILE]]
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
)

func appendVisit(ctx context.Context, client *kimberlite.Client, visits kimberlite.StreamID) error {
	// cut-begin append
	_, err := client.AppendEvents(ctx, visits, []kimberlite.NewEvent{{
		Data:    []byte(`{"room": 7}`),
		Type:    "visit.created",
		Subject: "patient/7",
		Time:    time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC),
	}})
	// cut-end
	return err
}

func read(ctx context.Context, client *kimberlite.Client, visits kimberlite.StreamID) error {
	// cut-begin read
	for event, err := range client.EventsWith(ctx, visits, kimberlite.ReadParams{}) {
		if err != nil {
			return err
		}
		fmt.Println(event.Type(), event.Subject())
	}
	// cut-end
	return nil
}

func cloudEvents(ctx context.Context, client *kimberlite.Client, visits kimberlite.StreamID) error {
	// cut-begin cloudevents
	received, err := kimberlite.FromCloudEvents([]byte(`{"specversion": "1.0", "id": "e-2",
		"source": "/desk", "type": "visit.closed", "subject": "patient/7", "data": {"room": 7}}`))
	if err != nil {
		return err
	}
	if _, err := client.AppendEvents(ctx, visits, received); err != nil {
		return err
	}
	events, err := client.Read(ctx, visits, kimberlite.ReadOptions{MaxEvents: 1})
	if err != nil {
		return err
	}
	line, err := kimberlite.ToCloudEvent(events[0], "/clinic/visits")
	if err != nil {
		return err
	}
	fmt.Println(string(line))
	// cut-end
	return nil
}

func filter(ctx context.Context, client *kimberlite.Client, visits kimberlite.StreamID) error {
	// cut-begin filter
	patient := kimberlite.Filter{Subjects: kimberlite.Only("patient/7")}
	params := kimberlite.ReadParams{Filter: &patient}
	for event, err := range client.EventsWith(ctx, visits, params) {
		if err != nil {
			return err
		}
		fmt.Println(event.Offset, event.Type())
	}
	// cut-end
	return nil
}

func acting(ctx context.Context, client *kimberlite.Client, visits kimberlite.StreamID) error {
	// cut-begin acting
	doctor, err := client.ActingFor("dr-lee", "treatment")
	if err != nil {
		return err
	}
	note := kimberlite.NewEvent{Data: []byte(`{}`), Type: "note.added", Subject: "patient/7"}
	_, err = doctor.AppendEvents(ctx, visits, []kimberlite.NewEvent{note})
	// cut-end
	return err
}

func run(ctx context.Context, config kimberlite.Config) error {
	client, err := kimberlite.Connect(config)
	if err != nil {
		return err
	}
	defer client.Close()
	visits, err := client.CreateStream(ctx, "visits", kimberlite.DataClassPHI)
	if err != nil {
		return err
	}
	if err := appendVisit(ctx, client, visits); err != nil {
		return err
	}
	if err := read(ctx, client, visits); err != nil {
		return err
	}
	if err := cloudEvents(ctx, client, visits); err != nil {
		return err
	}
	if err := filter(ctx, client, visits); err != nil {
		return err
	}
	return acting(ctx, client, visits)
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
