// Appends, reads, queries and fails with the client from oapi-codegen, and prints the results.
package main

import (
	"context"
	"encoding/json"
	"log"
	"net/http"
	"os"

	"example.com/clients/api"
)

const (
	tenant = "1"
	stream = "ward/Müller 7"
	data   = `{"name":"Müller 😀","big":9007199254740993,"list":[1.5,null,true]}`
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func ptr[T any](value T) *T { return &value }

func main() {
	ctx := context.Background()
	authorize := func(_ context.Context, request *http.Request) error {
		request.Header.Set("Authorization", "Bearer "+os.Args[2])
		return nil
	}
	client := must(api.NewClientWithResponses(os.Args[1], api.WithRequestEditorFn(authorize)))
	send := func(request api.AppendRequest) *api.AppendResponse {
		return must(client.AppendWithResponse(ctx, tenant, stream, nil, request))
	}
	created := must(client.CreateStreamWithResponse(ctx, tenant, nil,
		api.CreateStreamRequest{Name: stream, DataClass: api.PHI})).JSON201
	first := send(api.AppendRequest{
		Subject:  ptr("Müller"),
		EventId:  ptr("ü"),
		Time:     ptr("2026-03-01T12:00:00.000000001Z"),
		Data:     ptr(json.RawMessage(data)),
		Metadata: ptr(json.RawMessage(data)),
	}).JSON200
	batch := send(api.AppendRequest{
		Events: &[]api.EventInput{
			{Data: ptr(json.RawMessage(`"Åsa"`))},
			{Data: ptr(json.RawMessage(`[-9223372036854775808]`))},
			{DataBase64: &[]byte{0xff, 0}},
		},
		Conditions: &[]api.SubjectCondition{{Subject: "Müller", SinceOffset: "1"}},
	}).JSON200
	conflict := send(api.AppendRequest{
		Events:     &[]api.EventInput{{EventId: ptr("ü"), Data: ptr(json.RawMessage(`1`))}},
		Idempotent: ptr(true),
	}).ApplicationproblemJSONDefault
	missing := must(client.ReadWithResponse(ctx, tenant, stream,
		&api.ReadParams{FromOffset: ptr("9007199254740993")})).ApplicationproblemJSONDefault
	events := must(client.ReadByBodyWithResponse(ctx, tenant, nil,
		api.ReadRequest{Stream: stream})).JSON200.Events
	filtered := must(client.ReadWithResponse(ctx, tenant, stream,
		&api.ReadParams{Subjects: &[]string{"Müller", "nobody"}})).JSON200.Events
	var params api.SqlParams = []any{map[string]string{"int64": "9007199254740993"}, "Müller"}
	rows := must(client.QueryWithResponse(ctx, tenant, nil, api.QueryRequest{
		Sql: `SELECT id, data ->> 'name', data ->> 'big', NULL, 0.5 FROM _events
			WHERE data ->> 'big' = ? AND subject = ?`,
		Params:   &params,
		AsOfTime: &first.Timestamp,
	})).JSON200.Rows
	count := must(client.QueryWithResponse(ctx, tenant, nil,
		api.QueryRequest{Sql: "SELECT count(*) FROM _events"})).JSON200.Rows
	streams := must(client.ListStreamsWithResponse(ctx, tenant, nil)).JSON200.Streams

	cause := (*conflict.Conflicts)[0]
	os.Stdout.Write(must(json.Marshal(map[string]any{
		"stream":   []any{created.Created, streams[0].Name, streams[0].DataClass},
		"offsets":  []any{first.FirstOffset, batch.FirstOffset, batch.Count},
		"conflict": []any{conflict.Status, conflict.Code, cause.Index, cause.EventId},
		"missing":  []any{missing.Code, missing.Value},
		"data":     []any{events[0].Data, events[1].Data, events[2].Data, events[3].DataBase64},
		"filtered": []any{len(filtered), filtered[0].Time, filtered[0].Metadata},
		"rows":     []any{rows, count},
	})))
}
