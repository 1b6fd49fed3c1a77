//go:build example

// Handling errors: check the code, retry if that is safe, settle an unknown outcome.
//
//	go run troubleshooting.go [ADDRESS [TOKEN CA_FILE]]
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
)

func catch(ctx context.Context, client *kimberlite.Client) error {
	// cut-begin catch
	_, err := client.StreamByName(ctx, "vists")
	if errors.Is(err, kimberlite.ErrStreamNotFound) {
		fmt.Println("the stream does not exist")
	}
	var failure *kimberlite.Error
	if errors.As(err, &failure) {
		fmt.Println(failure.Code.Name(), uint32(failure.Code)) // STREAM_NOT_FOUND 4 in any language
		fmt.Println(failure.Detail)                            // which stream of which tenant
	}
	// cut-end
	if failure == nil || failure.Code != kimberlite.ErrStreamNotFound {
		return fmt.Errorf("the stream was found: %w", err)
	}
	return nil
}

// cut-begin retry
func withRetries(ctx context.Context, attempts int, call func() error) error {
	for attempt := 1; ; attempt++ {
		err := call()
		var failure *kimberlite.Error
		if !errors.As(err, &failure) || !failure.Retryable || attempt == attempts {
			return err
		}
		select {
		case <-time.After(max(failure.RetryAfter, 50*time.Millisecond<<attempt)):
		case <-ctx.Done():
			return err
		}
	}
}

// cut-end

func settle(
	ctx context.Context, client *kimberlite.Client, visits kimberlite.StreamID,
) (kimberlite.Offset, error) {
	// cut-begin settle
	events := [][]byte{[]byte(`{"patient": 7}`)}
	short, cancel := context.WithTimeout(ctx, time.Millisecond)
	defer cancel()
	offset, err := client.Append(short, visits, events)
	var failure *kimberlite.Error
	if errors.As(err, &failure) && failure.AppendKey != nil {
		// The append was sent, but its outcome is unknown. With the key, this returns the outcome,
		// or appends the events now.
		return client.Append(ctx, visits, events, kimberlite.Key(*failure.AppendKey))
	}
	return offset, err // the event was appended, or nothing was sent
	// cut-end
}

func followTheLog() error {
	// cut-begin log
	slog.SetLogLoggerLevel(slog.LevelInfo)
	return kimberlite.SetLogger(slog.Default())
	// cut-end
}

func run(ctx context.Context, config kimberlite.Config) error {
	if err := followTheLog(); err != nil {
		return err
	}
	client, err := kimberlite.Connect(config)
	if err != nil {
		return err
	}
	defer client.Close()
	if err := catch(ctx, client); err != nil {
		return err
	}
	var visits kimberlite.StreamID
	err = withRetries(ctx, 5, func() (err error) {
		visits, err = client.CreateStream(ctx, "settled_visits", kimberlite.DataClassNonPHI)
		return err
	})
	if err != nil {
		return err
	}
	before, err := client.StreamInfo(ctx, visits)
	if err != nil {
		return err
	}
	expected := before.NextOffset + 1
	if _, err := settle(ctx, client, visits); errors.Is(err, kimberlite.ErrTimeout) {
		expected-- // the deadline passed before anything was sent
	} else if err != nil {
		return err
	}
	after, err := client.StreamInfo(ctx, visits)
	if err != nil {
		return err
	}
	if after.NextOffset != expected {
		return fmt.Errorf("the stream ends at %d, not at %d", after.NextOffset, expected)
	}
	fmt.Println("every error was understood")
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
