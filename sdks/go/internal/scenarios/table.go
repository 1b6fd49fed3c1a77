package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	kimberlite "github.com/kimberlitedb/kimberlite-go"
)

const (
	writeKeys  = appendOptionKeys + "condition_subjects condition_offsets"
	appendKeys = "stream! events! types subjects event_ids times metadata expected_offset" +
		writeKeys
	readKeys      = "stream! from_offset" + readOptionKeys
	subscribeKeys = "stream! from_offset subscription" + subscribeOptionKeys
)

// operations are the operations of scenarios, performed through this SDK.
var operations = map[string]operation{
	"connect":           {"client! addresses! tenant! token! options!", connect},
	"close":             {"subscription", closing},
	"create_stream":     {"name! data_class! exact_name", createStream},
	"append":            {appendKeys, appending},
	"append_with_key":   {appendKeys + " producer_id! sequence!", appending},
	"read":              {readKeys + "max_events max_bytes min_position", reading},
	"read_all":          {readKeys + "page_events " + filterKeys, readAll},
	"subscribe":         {subscribeKeys + filterKeys, subscribe},
	"next":              {"subscription wanted", next},
	"take":              {"subscription wanted", take},
	"read_filtered":     {readKeys + "max_events " + filterKeys, readFiltered},
	"follow":            {followKeys + " from_stream from_offset", follow},
	"place":             {"subscription", place},
	"reader":            {followKeys + " name!", reader},
	"consume":           {consumeKeys, consume},
	"commit":            {"subscription event!", commit},
	"transact":          {transactKeys, transact},
	"acting_for":        {"user! purpose as!", actingFor},
	"from_cloud_events": {"json!", fromCloudEvents},
	"to_cloud_events":   {"stream! source!", toCloudEvents},
	"query":             {"sql! params times at_position at_timestamp_ns min_position", query},
	"stream_info":       {"stream name", streamInfo},
}

func connect(r *run, ctx context.Context, _ *kimberlite.Client, args arguments) (result, error) {
	config := kimberlite.Config{
		TenantID: args.number("tenant", 0), AuthToken: args.text("token", ""),
	}
	addresses, _ := args["addresses"].([]any)
	for _, address := range addresses {
		config.Addresses = append(config.Addresses, fmt.Sprint(address))
	}
	options, _ := args["options"].(map[string]any)
	for name, value := range options {
		if err := option(&config, name, value); err != nil {
			return nil, err
		}
	}
	client, err := kimberlite.ConnectContext(ctx, config)
	if err == nil {
		r.clients[args.text("client", "")] = client
	}
	return result{}, err
}

// option sets a field, given the option's name in spec/api.toml.
func option(config *kimberlite.Config, name string, value any) error {
	text, _ := value.(string)
	count := arguments{name: value}.count(name, 0)
	// In Go, a time of 0 means the default, so an explicit 0 becomes less than a millisecond.
	duration := max(time.Duration(count)*time.Millisecond, 1)
	switch name {
	case "timeout_ms":
		config.Timeout = duration
	case "connect_timeout_ms":
		config.ConnectTimeout = duration
	case "pool_connections":
		config.PoolConnections = count
	case "subscription_buffer_bytes":
		config.SubscriptionBufferBytes = count
	case "client_name":
		config.ClientName = text
	default:
		return fmt.Errorf("there is no option %s here", name)
	}
	return nil
}

func closing(
	r *run, _ context.Context, client *kimberlite.Client, args arguments,
) (result, error) {
	if name := args.text("subscription", ""); name != "" {
		return result{}, r.subscriptions[name].Close()
	}
	return result{}, client.Close()
}

func dataClass(name string) (kimberlite.DataClass, error) {
	for class := range kimberlite.DataClassDeidentified + 1 {
		if class.String() == name {
			return class, nil
		}
	}
	return 0, fmt.Errorf("there is no data class %s", name)
}

func createStream(
	_ *run, ctx context.Context, client *kimberlite.Client, args arguments,
) (result, error) {
	class := kimberlite.DataClass(args.number("data_class", 0))
	if name, ok := args["data_class"].(string); ok {
		var err error
		if class, err = dataClass(name); err != nil {
			return nil, err
		}
	}
	params := kimberlite.StreamParams{ExactName: args["exact_name"] == true}
	id, err := client.CreateStreamWith(ctx, args.text("name", ""), class, params)
	return result{"stream_id": number(id)}, err
}

func appending(
	r *run, ctx context.Context, client *kimberlite.Client, args arguments,
) (result, error) {
	name, byName := args["stream"].(string)
	byName = byName && args["create_stream"] != nil
	stream, err := r.stream(args)
	if err != nil && !byName {
		return nil, err
	}
	events, err := args.data("events")
	if err != nil {
		return nil, err
	}
	options, err := r.writeOptions(args)
	if err != nil {
		return nil, err
	}
	if args["expected_offset"] != nil {
		expected := kimberlite.Offset(args.number("expected_offset", 0))
		options = append(options, kimberlite.ExpectedOffset(expected))
	}
	var repeat kimberlite.Repeat
	options = append(options, kimberlite.ReportRepeat(&repeat))
	var done kimberlite.AppendResult
	if full := withAttributes(events, args); byName {
		for _, data := range events[len(full):] {
			full = append(full, kimberlite.NewEvent{Data: data})
		}
		done, err = client.AppendNamed(ctx, name, full, options...)
	} else if full != nil {
		done, err = client.AppendEvents(ctx, stream, full, options...)
	} else {
		done, err = client.AppendResult(ctx, stream, events, options...)
	}
	return result{
		"repeated":     repeat == kimberlite.RepeatYes,
		"first_offset": number(done.FirstOffset),
		"count":        number(done.Count),
		"timestamp_ns": nanoseconds(done.Timestamp),
		"position":     number(done.Position),
	}, err
}

func nanoseconds(at time.Time) integer {
	if at.IsZero() {
		return "0"
	}
	return number(at.UnixNano())
}

func eventsResult(events []kimberlite.Event) result {
	offsets, data, timestamps := []any{}, []any{}, []any{}
	for _, event := range events {
		offsets = append(offsets, number(event.Offset))
		data = append(data, blob(event.Data))
		timestamps = append(timestamps, nanoseconds(event.Timestamp))
	}
	found := result{
		"count": number(len(events)), "offsets": offsets, "events": data, "timestamps": timestamps,
	}
	addAttributes(found, events)
	addSources(found, events)
	return found
}

func reading(
	r *run, ctx context.Context, client *kimberlite.Client, args arguments,
) (result, error) {
	stream, err := r.stream(args)
	if err != nil {
		return nil, err
	}
	page, err := client.ReadWith(ctx, stream, args.readParams("max_events"))
	return pageResult(page), err
}

func (a arguments) readParams(limit string) kimberlite.ReadParams {
	params := kimberlite.ReadParams{
		FromOffset:  kimberlite.Offset(a.number("from_offset", 0)),
		MaxEvents:   a.count(limit, 1000),
		MaxBytes:    int(a.number("max_bytes", 0)),
		MinPosition: kimberlite.Position(a.number("min_position", 0)),
		Filter:      a.filter(),
	}
	a.addReadOptions(&params)
	return params
}

func pageResult(page kimberlite.Page) result {
	found := eventsResult(page.Events())
	found["next_offset"] = number(page.NextOffset)
	found["resume_offset"] = number(page.ResumeOffset)
	found["stream_end_offset"] = number(page.StreamEndOffset)
	return found
}

func readAll(
	r *run, ctx context.Context, client *kimberlite.Client, args arguments,
) (result, error) {
	stream, err := r.stream(args)
	if err != nil {
		return nil, err
	}
	all := client.EventsWith(ctx, stream, args.readParams("page_events"))
	var events []kimberlite.Event
	for event, err := range all {
		if err != nil {
			return nil, err
		}
		events = append(events, event)
	}
	return eventsResult(events), nil
}

func subscribe(
	r *run, ctx context.Context, client *kimberlite.Client, args arguments,
) (result, error) {
	stream, err := r.stream(args)
	if err != nil {
		return nil, err
	}
	from := kimberlite.Offset(args.number("from_offset", 0))
	params := kimberlite.SubscribeParams{FromOffset: from, Filter: args.filter()}
	args.addSubscribeOptions(&params)
	subscription, err := client.SubscribeWith(ctx, stream, params)
	if err == nil {
		r.subscriptions[args.text("subscription", "sub")] = subscription
	}
	return result{}, err
}

func next(r *run, ctx context.Context, _ *kimberlite.Client, args arguments) (result, error) {
	if args["timeout_ms"] == nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
	}
	subscription := r.subscriptions[args.text("subscription", "sub")]
	var events []kimberlite.Event
	for len(events) < int(args.number("wanted", 1)) {
		more, err := subscription.Next(ctx)
		if errors.Is(err, kimberlite.ErrTimeout) {
			break
		}
		if err != nil {
			return nil, err
		}
		events = append(events, more...)
	}
	r.lastEvents[args.text("subscription", "sub")] = events
	found := eventsResult(events)
	found["state"] = subscription.State().String()
	return found, nil
}

func take(r *run, ctx context.Context, _ *kimberlite.Client, args arguments) (result, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	subscription := r.subscriptions[args.text("subscription", "sub")]
	var events []kimberlite.Event
	var ends []any
	for event, err := range subscription.Events(ctx) {
		if err != nil {
			return nil, err
		}
		events, ends = append(events, event), append(ends, subscription.AtTransactionEnd())
		if len(events) == int(args.number("wanted", 1)) {
			break
		}
	}
	if len(events) < int(args.number("wanted", 1)) {
		return nil, &kimberlite.Error{Code: kimberlite.ErrClosed, Detail: "the loop ended"}
	}
	found := eventsResult(events)
	found["state"], found["transaction_ends"] = subscription.State().String(), ends
	return found, nil
}

func query(
	_ *run, ctx context.Context, client *kimberlite.Client, args arguments,
) (result, error) {
	options := kimberlite.QueryOptions{
		MinPosition: kimberlite.Position(args.number("min_position", 0)),
	}
	if args["at_position"] != nil {
		options.At = kimberlite.AtPosition(kimberlite.Position(args.number("at_position", 0)))
	}
	if args["at_timestamp_ns"] != nil {
		options.At = kimberlite.AtTime(time.Unix(0, int64(args.number("at_timestamp_ns", 0))))
	}
	params, _ := args["params"].([]any)
	bound := make([]any, len(params))
	for i, param := range params {
		switch param := param.(type) {
		case integer:
			bound[i] = param.big().Int64()
		case blob:
			bound[i] = []byte(param)
		default:
			bound[i] = param
		}
	}
	times, _ := args["times"].([]any)
	for _, moment := range times {
		bound = append(bound, time.Unix(0, moment.(integer).big().Int64()))
	}
	rows, err := client.QueryWith(ctx, options, args.text("sql", ""), bound...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	columns, values, read := []any{}, []any{}, []any{}
	for _, column := range rows.Columns() {
		columns = append(columns, column.Name)
	}
	for rows.Next() {
		row := rows.Values()
		for i, value := range row {
			switch value := value.(type) {
			case int64:
				row[i] = number(value)
			case []byte:
				row[i] = blob(value)
			}
		}
		values = append(values, row)
		if len(times) > 0 {
			moment, err := firstTime(rows)
			if err != nil {
				return nil, err
			}
			read = append(read, []any{moment})
		}
	}
	found := result{
		"rows": number(len(values)), "values": values, "columns": columns,
		"position": number(rows.Position()),
	}
	if len(times) > 0 {
		found["times"] = read
	}
	return found, rows.Err()
}

// firstTime returns a row's first value as a time, in nanoseconds.
func firstTime(rows *kimberlite.Rows) (integer, error) {
	var moment time.Time
	columns := make([]any, len(rows.Columns()))
	for i := range columns {
		columns[i] = new(any)
	}
	columns[0] = &moment
	err := rows.Scan(columns...)
	return nanoseconds(moment), err
}

func streamInfo(
	r *run, ctx context.Context, client *kimberlite.Client, args arguments,
) (result, error) {
	var info kimberlite.StreamInfo
	var err error
	if name, ok := args["name"].(string); ok {
		info, err = client.StreamByName(ctx, name)
	} else {
		var stream kimberlite.StreamID
		if stream, err = r.stream(args); err != nil {
			return nil, err
		}
		info, err = client.StreamInfo(ctx, stream)
	}
	return result{
		"stream_id":         number(info.ID),
		"name":              info.Name,
		"data_class":        info.DataClass.String(),
		"next_offset":       number(info.NextOffset),
		"data_bytes":        number(info.DataBytes),
		"created_ns":        nanoseconds(info.Created),
		"last_timestamp_ns": nanoseconds(info.LastAppend),
		"head":              blob(info.Head[:]),
	}, err
}
