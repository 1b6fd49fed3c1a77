// Command scenarios is the scenario driver for this SDK. test-fixtures/README.md describes its
// protocol.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"

	kimberlite "github.com/kimberlitedb/kimberlite-go"
)

func main() {
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	input.UseNumber()
	for {
		var request struct {
			Op   string
			Args arguments
		}
		if err := input.Decode(&request); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		if err := output.Encode(respond(request.Op, request.Args)); err != nil {
			log.Fatal(err)
		}
	}
}

func respond(op string, a arguments) map[string]any {
	ctx := context.Background()
	if a.has("timeout_ms") {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, a.duration("timeout_ms"))
		defer cancel()
	}
	result, err := call(ctx, op, a)
	var e *kimberlite.Error
	if errors.As(err, &e) {
		return map[string]any{
			"error": encode(list{e.Code.Name(), e.Detail, e.Retryable, e.Reason, e.StreamID}),
		}
	} else if err != nil {
		log.Fatal(err)
	}
	return map[string]any{"result": encode(result)}
}
