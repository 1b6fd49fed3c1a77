//go:build example

// Queries through database/sql.
//
//	go run sql_tools.go
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitesql"
)

func report(ctx context.Context, url string) error {
	// cut-begin query
	db, err := sql.Open("kimberlite", url)
	if err != nil {
		return err
	}
	defer db.Close()

	var visits int
	var last time.Time
	err = db.QueryRowContext(kimberlitesql.ActingFor(ctx, "dr-lee", "treatment"),
		"SELECT count(*), max(time) FROM visits WHERE subject = :patient",
		sql.Named("patient", "patient/7")).Scan(&visits, &last)
	// cut-end
	if err == nil {
		fmt.Println(visits, "visit, last at", last)
	}
	return err
}

func run(ctx context.Context) error {
	client, err := kimberlite.Connect(kimberlite.Config{Addresses: []string{"memory:clinic"}})
	if err != nil {
		return err
	}
	defer client.Close()
	visits, err := client.CreateStream(ctx, "visits", kimberlite.DataClassPHI)
	if err != nil {
		return err
	}
	seen := time.Date(2026, 1, 30, 10, 0, 0, 0, time.UTC)
	events := []kimberlite.NewEvent{{Data: []byte("{}"), Subject: "patient/7", Time: seen}}
	if _, err := client.AppendEvents(ctx, visits, events); err != nil {
		return err
	}
	return report(ctx, "kimberlite://?address=memory:clinic")
}

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}
