//go:build example

// Connects to a cluster. The client finds the leader and follows it through failovers.
//
//	go run cluster.go [ADDRESS,ADDRESS,ADDRESS [TOKEN CA_FILE]]
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/kimberlitedb/kimberlite-go"
)

func run(ctx context.Context, members []string, token, caFile string) error {
	// cut-begin connect
	client, err := kimberlite.Connect(kimberlite.Config{
		// For example tls://db1.internal:5432, tls://db2.internal:5432 and tls://db3.internal:5432.
		Addresses: members,
		TenantID:  1,
		AuthToken: token,
		TLSCAFile: caFile,
	})
	if err != nil {
		return err
	}
	defer client.Close()
	// cut-end
	streams, err := client.Streams(ctx)
	if err == nil {
		fmt.Printf("connected: %d streams\n", len(streams))
	}
	return err
}

func main() {
	members := strings.Split(argument(1, "memory:"), ",")
	if err := run(context.Background(), members, argument(2, ""), argument(3, "")); err != nil {
		log.Fatal(err)
	}
}

func argument(index int, fallback string) string {
	if len(os.Args) > index {
		return os.Args[index]
	}
	return fallback
}
