//go:build example

// An HTTP service that appends each POST to /visits as an event.
//
//	go run web.go [-listen HOST:PORT] [-database ADDRESS] [-timeout 5s]
//
// It takes the database's token from KIMBERLITE_TOKEN.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
)

func main() {
	listen := flag.String("listen", "localhost:8080", "the address for HTTP")
	database := flag.String("database", "memory:", "the address of the database")
	timeout := flag.Duration("timeout", 5*time.Second, "how long a call waits for the database")
	flag.Parse()
	listener, err := net.Listen("tcp", *listen)
	if err == nil {
		fmt.Println("listening on", listener.Addr())
		err = serve(listener, *database, *timeout)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// cut-begin serve
func serve(listener net.Listener, database string, timeout time.Duration) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	client, err := kimberlite.Connect(kimberlite.Config{
		Addresses: []string{database}, TenantID: 1, AuthToken: os.Getenv("KIMBERLITE_TOKEN"),
		Timeout: timeout, ConnectOnFirstUse: true,
	})
	if err != nil {
		return err
	}
	routes := http.NewServeMux()
	routes.Handle("POST /visits", addVisit(client))
	server := &http.Server{Handler: routes, ReadHeaderTimeout: 10 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	select {
	case err = <-failed:
	case <-ctx.Done():
		grace, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		err = server.Shutdown(grace)
	}
	return errors.Join(err, client.Close())
}

func addVisit(client *kimberlite.Client) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		data, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
		if err != nil {
			http.Error(w, "the body is incomplete or too large", http.StatusBadRequest)
			return
		}
		var offset kimberlite.Offset
		visits, err := client.CreateStream(r.Context(), "visits", kimberlite.DataClassPHI)
		if err == nil {
			offset, err = client.Append(r.Context(), visits, [][]byte{data})
		}
		if err != nil {
			log.Print(err)
			http.Error(w, "the database call failed", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprint(w, offset)
	}
}

// cut-end
