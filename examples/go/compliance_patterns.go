//go:build example

// Compliance patterns: who read a record, what was known when, who can see it, and proof.
//
//	go run compliance_patterns.go [ADDRESS [TOKEN CA_FILE]]
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"

	"github.com/kimberlitedb/kimberlite-go"
)

func correct(
	ctx context.Context, client *kimberlite.Client, doses kimberlite.StreamID,
) (kimberlite.Position, error) {
	// cut-begin correct
	wrong, err := client.AppendEvents(ctx, doses, []kimberlite.NewEvent{
		{Data: []byte(`{"patient": 7, "drug": "amoxicillin", "mg": 5000}`)},
	})
	if err != nil {
		return 0, err
	}
	_, err = client.Append(ctx, doses, [][]byte{
		fmt.Appendf(nil, `{"patient": 7, "drug": "amoxicillin", "mg": 500, "corrects": %d}`,
			wrong.FirstOffset),
	})
	// cut-end
	return wrong.Position, err
}

func knownThen(ctx context.Context, client *kimberlite.Client, before kimberlite.Position) error {
	// cut-begin past
	sql := "SELECT data ->> '$.mg' FROM doses ORDER BY id DESC LIMIT 1"
	rows, err := client.QueryAt(ctx, kimberlite.AtPosition(before), sql)
	if err != nil {
		return err
	}
	then, err := kimberlite.CollectRows[int](rows)
	if err != nil {
		return err
	}
	now, err := kimberlite.QueryAs[int](ctx, client, sql)
	if err != nil {
		return err
	}
	fmt.Printf("the nurse saw %d mg; today the record says %d mg\n", then[0], now[0])
	// cut-end
	return expect(then[0] == 5000 && now[0] == 500, "the query of the past is wrong")
}

func whoRead(ctx context.Context, client *kimberlite.Client, doses kimberlite.StreamID) error {
	if _, err := client.Read(ctx, doses, kimberlite.ReadOptions{}); err != nil {
		return err
	}
	// cut-begin audit
	type access struct {
		Timestamp int64
		Who, What string
	}
	records, err := kimberlite.QueryAs[access](ctx, client, `
		SELECT timestamp, data ->> '$.principal' AS who, data ->> '$.event' AS what
		FROM _audit
		WHERE data ->> '$.stream' = ?1 COLLATE NOCASE
		   OR ?1 COLLATE NOCASE IN
		      (SELECT value ->> '$.stream' FROM json_each(data, '$.streams'))
		ORDER BY id`, "Doses")
	if err != nil {
		return err
	}
	for _, record := range records {
		fmt.Println(record.Timestamp, record.Who, record.What)
	}
	// cut-end
	// The stream was read through the API, and before that with SQL.
	recorded := func(what string) bool {
		return slices.ContainsFunc(records, func(record access) bool { return record.What == what })
	}
	return expect(recorded("access_started") && recorded("query_started"), "a record is missing")
}

func onlyIfUnchanged(
	ctx context.Context, client *kimberlite.Client, doses kimberlite.StreamID,
) error {
	// cut-begin expected
	info, err := client.StreamInfo(ctx, doses)
	if err != nil {
		return err
	}
	otherEvents := [][]byte{[]byte(`{"patient": 9, "drug": "ibuprofen", "mg": 400}`)}
	if _, err := client.Append(ctx, doses, otherEvents); err != nil {
		return err
	}
	decision := [][]byte{[]byte(`{"decision": "discharge"}`)}
	_, err = client.Append(ctx, doses, decision, kimberlite.ExpectedOffset(info.NextOffset))
	var refused *kimberlite.Error
	if errors.As(err, &refused) && refused.Code == kimberlite.ErrOffsetMismatch {
		fmt.Printf("read the events since %d first: the next offset is now %d\n",
			info.NextOffset, refused.Value)
	}
	// cut-end
	if refused == nil {
		return fmt.Errorf("the decision was not refused: %w", err)
	}
	return expect(refused.Value == uint64(info.NextOffset)+1, "the stream ends elsewhere")
}

func isolated(ctx context.Context, addresses []string) error {
	if !strings.HasPrefix(addresses[0], "memory:") {
		return nil
	}
	// cut-begin isolation
	other, err := kimberlite.Connect(kimberlite.Config{Addresses: addresses, TenantID: 2})
	if err != nil {
		return err
	}
	defer other.Close()
	_, err = other.StreamByName(ctx, "doses")
	if errors.Is(err, kimberlite.ErrStreamNotFound) {
		return nil // the stream does not exist for tenant 2
	}
	// cut-end
	return fmt.Errorf("tenant 2 sees the stream: %w", err)
}

func proof(ctx context.Context, client *kimberlite.Client, doses kimberlite.StreamID) error {
	// cut-begin proof
	server, err := client.Verify(ctx, doses)
	if err != nil {
		return err
	}
	local, err := client.VerifyLocally(ctx, doses)
	if err != nil {
		return err
	}
	same := local.Valid && local.Head == server.Head
	fmt.Printf("%d events, head %s, verified locally: %t\n", local.Count, local.Head, same)
	// cut-end
	return expect(same, "the heads differ")
}

func expect(held bool, otherwise string) error {
	if held {
		return nil
	}
	return errors.New(otherwise)
}

func run(ctx context.Context, config kimberlite.Config) error {
	client, err := kimberlite.Connect(config)
	if err != nil {
		return err
	}
	defer client.Close()
	doses, err := client.CreateStream(ctx, "doses", kimberlite.DataClassPHI)
	if err != nil {
		return err
	}
	before, err := correct(ctx, client, doses)
	if err != nil {
		return err
	}
	err = errors.Join(
		knownThen(ctx, client, before),
		whoRead(ctx, client, doses),
		onlyIfUnchanged(ctx, client, doses),
		isolated(ctx, config.Addresses),
		proof(ctx, client, doses),
	)
	if err == nil {
		fmt.Println("every pattern held")
	}
	return err
}

func main() {
	config := kimberlite.Config{
		Addresses: []string{argument(1, "memory:patterns")},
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
