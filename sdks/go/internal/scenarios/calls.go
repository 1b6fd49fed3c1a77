package main

import (
	"context"
	"errors"
	"slices"
	"time"

	kimberlite "github.com/kimberlitedb/kimberlite-go"
)

// live is a subscription, and the events that next_page has returned from it.
type live struct {
	*kimberlite.Subscription
	delivered []kimberlite.Event
}

// The clients and subscriptions by handle.
var (
	clients       = map[any]*kimberlite.Client{}
	subscriptions = map[any]*live{}
)

func call(ctx context.Context, op string, a arguments) (result any, err error) {
	client, source := clients[a["client"]], subscriptions[a["subscription"]]
	switch op {
	case "connect":
		clients[a["handle"]], err = kimberlite.ConnectContext(ctx, a.config())
	case "acting_for":
		clients[a["handle"]], err = client.ActingFor(a.text("user"), a.text("purpose"))
	case "subscribe", "follow", "reader":
		opened := &live{}
		opened.Subscription, err = subscribe(ctx, client, op, a)
		subscriptions[a["handle"]] = opened
	case "close_client":
		err = client.Close()
	case "close_subscription":
		err = source.Close()
	case "commit":
		reader := kimberlite.NamedReader{Subscription: source.Subscription}
		err = reader.Commit(ctx, source.delivered[a.number("event")])
	case "place":
		place := source.Place()
		return list{place.Position, place.StreamID, place.Offset}, nil
	case "next_page":
		events, err := source.Next(ctx)
		if errors.Is(err, kimberlite.ErrTimeout) {
			err = nil
		}
		source.delivered = append(source.delivered, events...)
		return list{a.stored(events), source.State().String()}, err
	case "take":
		return take(ctx, source, a)
	default:
		return callClient(ctx, client, op, a)
	}
	return list{}, err
}

// callClient performs the calls that open and close nothing.
func callClient(ctx context.Context, c *kimberlite.Client, op string, a arguments) (any, error) {
	switch op {
	case "create_stream":
		class := number[kimberlite.DataClass](a["data_class"])
		params := kimberlite.StreamParams{ExactName: a["exact_name"] == true}
		id, err := c.CreateStreamWith(ctx, a.text("name"), class, params)
		return list{id}, err
	case "append":
		return appendEvents(ctx, c, a)
	case "transact":
		return transact(ctx, c, a)
	case "read":
		p, err := c.ReadWith(ctx, a.stream("stream"), a.readParams())
		return list{a.stored(p.Events()), p.ResumeOffset, p.StreamEndOffset}, err
	case "read_all":
		var events []kimberlite.Event
		for event, err := range c.EventsWith(ctx, a.stream("stream"), a.readParams()) {
			if err != nil {
				return nil, err
			}
			events = append(events, event)
		}
		return list{a.stored(events)}, nil
	case "from_cloud_events":
		events, err := kimberlite.FromCloudEvents([]byte(a.text("json")))
		return list{each(events, contents)}, err
	case "to_cloud_events":
		events, err := c.Read(ctx, a.stream("stream"), kimberlite.ReadOptions{})
		lines := each(events, func(event kimberlite.Event) string {
			line, failure := kimberlite.ToCloudEvent(event, a.text("source"))
			err = errors.Join(err, failure)
			return string(line)
		})
		return list{lines}, err
	case "stream_info":
		var s kimberlite.StreamInfo
		var err error
		if a.has("name") {
			s, err = c.StreamByName(ctx, a.text("name"))
		} else {
			s, err = c.StreamInfo(ctx, a.stream("stream"))
		}
		return list{
			s.ID, s.Name, s.DataClass.String(), s.NextOffset, s.DataBytes, s.Created, s.LastAppend,
			s.Head[:],
		}, err
	case "query":
		return query(ctx, c, a)
	case "aggregate":
		return aggregate(ctx, c, a)
	case "consume":
		return consume(ctx, c, a)
	}
	return callAdmin(ctx, c, op, a)
}

func (a arguments) config() kimberlite.Config {
	config := kimberlite.Config{
		Addresses: listOf(a, "addresses", text), TenantID: a.number("tenant"),
		AuthToken: a.text("token"),
	}
	options := record(a["options"])
	for name := range options {
		// In Go, a time of 0 means the default, so an explicit 0 becomes less than a millisecond.
		switch name {
		case "timeout_ms":
			config.Timeout = max(options.duration(name), 1)
		case "connect_timeout_ms":
			config.ConnectTimeout = max(options.duration(name), 1)
		case "pool_connections":
			config.PoolConnections = options.count(name)
		case "subscription_buffer_bytes":
			config.SubscriptionBufferBytes = options.count(name)
		case "connect_on_first_use":
			config.ConnectOnFirstUse = options[name] == true
		case "tls_ca_file":
			config.TLSCAFile = options.text(name)
		case "client_name":
			config.ClientName = options.text(name)
		default:
			panic("the driver does not know the option " + name)
		}
	}
	return config
}

func (a arguments) filter() *kimberlite.Filter {
	if !a.has("filter") {
		return nil
	}
	given := record(a["filter"])
	return &kimberlite.Filter{
		Types: oneOf(given, "types", text), Subjects: oneOf(given, "subjects", text),
	}
}

func oneOf[T any](given arguments, key string, convert func(any) T) kimberlite.OneOf[T] {
	if !given.has(key) {
		return kimberlite.OneOf[T]{}
	}
	return kimberlite.Only(listOf(given, key, convert)...)
}

func (a arguments) readParams() kimberlite.ReadParams {
	params := kimberlite.ReadParams{
		FromOffset: a.offset("from_offset"), MaxEvents: a.count("max_events"),
		MaxBytes: int(a.number("max_bytes")), Filter: a.filter(),
		MinPosition: number[kimberlite.Position](a["min_position"]),
	}
	a.addReadOptions(&params)
	return params
}

func subscribe(
	ctx context.Context, c *kimberlite.Client, op string, a arguments,
) (*kimberlite.Subscription, error) {
	params := kimberlite.SubscribeParams{Filter: a.filter()}
	a.addSubscribeOptions(&params)
	if op == "subscribe" {
		params.FromOffset = a.offset("from_offset")
		return c.SubscribeWith(ctx, a.stream("stream"), params)
	}
	if given := record(a["filter"]); given.has("prefix") {
		params.Prefix = kimberlite.StartingWith(given.text("prefix"))
	}
	params.DataClasses = oneOf(record(a["filter"]), "data_classes", number[kimberlite.DataClass])
	params.From.Position = number[kimberlite.Position](a["from_position"])
	params.From.StreamID, params.From.Offset = a.stream("from_stream"), a.offset("from_offset")
	if a["from_now"] == true {
		params.From = kimberlite.FromNow()
	}
	if op == "follow" {
		return c.FollowWith(ctx, params)
	}
	reader, err := c.ReaderWith(ctx, a.text("name"), params)
	if err != nil {
		return nil, err
	}
	return reader.Subscription, nil
}

func take(ctx context.Context, source *live, a arguments) (any, error) {
	var events []kimberlite.Event
	var ends []bool
	for event, err := range source.Events(ctx) {
		if err != nil {
			return nil, err
		}
		events, ends = append(events, event), append(ends, source.AtTransactionEnd())
		if len(events) == a.count("wanted") {
			break
		}
	}
	return list{a.stored(events), ends, source.State().String()}, nil
}

func (a arguments) expectedOffset() []kimberlite.AppendOption {
	if !a.has("expected_offset") {
		return nil
	}
	return []kimberlite.AppendOption{kimberlite.ExpectedOffset(a.offset("expected_offset"))}
}

func (a arguments) writeOptions(repeat *kimberlite.Repeat) []kimberlite.AppendOption {
	options := append(a.appendOptions(), a.expectedOffset()...)
	if a.has("producer_id") {
		key := kimberlite.AppendKey{ProducerID: a.number("producer_id"), Sequence: a.number("sequence")}
		options = append(options, kimberlite.Key(key))
	}
	for _, c := range listOf(a, "conditions", record) {
		options = append(options, kimberlite.Conditions(kimberlite.SubjectCondition{
			Subject: c.text("subject"), SinceOffset: c.offset("offset"), Stream: c.stream("stream"),
		}))
	}
	return append(options, kimberlite.ReportRepeat(repeat))
}

func appendEvents(ctx context.Context, c *kimberlite.Client, a arguments) (_ any, err error) {
	var repeat kimberlite.Repeat
	var r kimberlite.AppendResult
	options := a.writeOptions(&repeat)
	if events, _ := a.events(); a.has("stream_name") {
		r, err = c.AppendNamed(ctx, a.text("stream_name"), events, options...)
	} else {
		r, err = c.AppendEvents(ctx, a.stream("stream"), events, options...)
	}
	return list{r.FirstOffset, r.Count, r.Timestamp, r.Position, repeat == kimberlite.RepeatYes}, err
}

func transact(ctx context.Context, c *kimberlite.Client, a arguments) (any, error) {
	// Conditions come first here, which the SDK has to sort for the library.
	steps := each(listOf(a, "unchanged", record), func(part arguments) kimberlite.Step {
		return kimberlite.Unchanged(part.stream("stream"), part.offset("offset"))
	})
	for _, part := range listOf(a, "appends", record) {
		stream, options := part.stream("stream"), part.expectedOffset()
		if events, plain := part.events(); plain == nil {
			steps = append(steps, kimberlite.AppendEventsTo(stream, events, options...))
		} else {
			steps = append(steps, kimberlite.AppendTo(stream, plain, options...))
		}
	}
	var repeat kimberlite.Repeat
	r, err := c.TransactWith(ctx, steps, a.writeOptions(&repeat)...)
	return list{r.FirstOffsets, repeat == kimberlite.RepeatYes, r.Timestamp, r.Position}, err
}

func query(ctx context.Context, c *kimberlite.Client, a arguments) (any, error) {
	options := kimberlite.QueryOptions{MinPosition: number[kimberlite.Position](a["min_position"])}
	if a.has("at_position") {
		options.At = kimberlite.AtPosition(number[kimberlite.Position](a["at_position"]))
	} else if a.has("at_timestamp_ns") {
		options.At = kimberlite.AtTime(a.time("at_timestamp_ns"))
	}
	times := listOf(a, "times", func(ns any) any { return time.Unix(0, parameter(ns).(int64)) })
	params := append(listOf(a, "params", parameter), times...)
	rows, err := c.QueryWith(ctx, options, a.text("sql"), params...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	columns := each(rows.Columns(), func(column kimberlite.Column) string { return column.Name })
	var values, firstTimes list
	for rows.Next() {
		values = append(values, rows.Values())
		if len(times) > 0 {
			var first time.Time
			others := each(columns[1:], func(string) any { return new(any) })
			if err := rows.Scan(append(list{&first}, others...)...); err != nil {
				return nil, err
			}
			firstTimes = append(firstTimes, first)
		}
	}
	return list{values, columns, rows.Position(), firstTimes}, rows.Err()
}

func consume(ctx context.Context, c *kimberlite.Client, a arguments) (any, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	left, failing := a.number("wanted"), listOf(a, "fail_offsets", number[kimberlite.Offset])
	var offsets, removed, batches, identities list
	count := func() {
		if left--; left == 0 {
			stop()
		}
	}
	params := kimberlite.ConsumeParams{
		Filter: a.filter(), Partitions: a.number("partitions"),
		MaxAttempts: a.number("max_attempts"), Backoff: a.duration("backoff_ms"),
		MaxBackoff: a.duration("max_backoff_ms"), HandlerTimeout: a.duration("handler_timeout_ms"),
		BatchSize: a.number("batch_size"), UnorderedStreams: a["unordered_streams"] == true,
		AcceptGap: a["accept_gap"] == true,
	}
	if given := record(a["filter"]); given.has("prefix") {
		params.Prefix = kimberlite.StartingWith(given.text("prefix"))
	}
	if a["removals"] == true {
		params.OnRemoval = func(_ context.Context, notice kimberlite.RemovalNotice) error {
			count()
			for _, r := range notice.Ranges {
				removed = append(removed, list{r.FirstOffset, r.EndOffset})
			}
			return nil
		}
	}
	handle := func(_ context.Context, events []kimberlite.Event) error {
		count()
		batches = append(batches, len(events))
		var own []kimberlite.Offset
		for _, e := range events {
			own = append(own, e.Offset)
			offsets, identities = append(offsets, e.Offset), append(identities, e.Identity())
		}
		for i, offset := range failing {
			if slices.Contains(own, offset) {
				failing = slices.Delete(failing, i, i+1)
				return a.failure()
			}
		}
		return nil
	}
	var err error
	if params.BatchSize > 0 {
		err = c.ConsumeBatches(ctx, a.text("name"), handle, params)
	} else {
		err = c.Consume(ctx, a.text("name"), func(ctx context.Context, e kimberlite.Event) error {
			return handle(ctx, []kimberlite.Event{e})
		}, params)
	}
	return list{offsets, removed, batches, identities}, err
}

func (a arguments) failure() error {
	err := errors.New("the scenario fails this call")
	switch a.text("signal") {
	case "retry_later":
		return kimberlite.RetryLater(err)
	case "park":
		return kimberlite.ParkEvent(err)
	}
	return err
}
