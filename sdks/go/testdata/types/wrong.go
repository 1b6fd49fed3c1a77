// Package types contains mistakes that the compiler must find: each line with a mistake ends with a
// part of the expected error.
package types

import (
	"context"

	"github.com/kimberlitedb/kimberlite-go"
)

type visit struct{ Reason string }

func mistakes(
	ctx context.Context, client *kimberlite.Client,
	id kimberlite.StreamID, offset kimberlite.Offset,
) {
	client.Append(ctx, offset, nil)                              // want "as kimberlite.StreamID"
	client.Append(ctx, id, []byte("one event"))                  // want "as [][]byte"
	client.Append(ctx, id, nil, 5)                               // want "kimberlite.AppendOption"
	client.CreateStream(ctx, "visits", "PHI")                    // want "as kimberlite.DataClass"
	client.Read(ctx, id, kimberlite.ReadOptions{FromOffset: id}) // want "as kimberlite.Offset"
	client.QueryAt(ctx, offset, "SELECT 1")                      // want "as kimberlite.Moment"
	_ = kimberlite.AtPosition(offset)                            // want "as kimberlite.Position"
	visits, _ := kimberlite.QueryAs[visit](ctx, client, "SELECT reason FROM visits")
	_ = visits[0].Patient        // want "visits[0].Patient undefined"
	var _ int = visits[0].Reason // want "as int"
	for event, _ := range client.EventsWith(ctx, id, kimberlite.ReadParams{}) {
		var _ string = event.Data // want "as string"
	}
	_ = kimberlite.Config{Timeout: "30s"} // want "Duration"

	_ = kimberlite.StreamParams{struct{}{}, true} // want "unexported field"
}
