package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	kimberlite "github.com/kimberlitedb/kimberlite-go"
)

// run has the clients, subscriptions, streams and saved values of one scenario.
type run struct {
	counts        *counts
	clients       map[string]*kimberlite.Client
	subscriptions map[string]*kimberlite.Subscription
	lastEvents    map[string][]kimberlite.Event
	streams       map[string]any
	saved         map[string]any
}

func newRun(counts *counts) *run {
	return &run{
		counts:        counts,
		clients:       map[string]*kimberlite.Client{},
		subscriptions: map[string]*kimberlite.Subscription{},
		lastEvents:    map[string][]kimberlite.Event{},
		streams:       map[string]any{},
		saved:         map[string]any{},
	}
}

func (r *run) close() {
	for _, subscription := range r.subscriptions {
		subscription.Close()
	}
	for _, client := range r.clients {
		client.Close()
	}
}

// result is the result of an operation, by field names.
type result = map[string]any

// operation is an operation that a step can run. Keys that end with ! are required.
type operation struct {
	keys string
	call func(*run, context.Context, *kimberlite.Client, arguments) (result, error)
}

// check refuses an unknown key, because an operation that ignored it would pass without testing it.
func (o operation) check(args arguments) error {
	known := strings.Fields(o.keys)
	for key := range args {
		if key != "client" && key != "timeout_ms" &&
			!slices.Contains(known, key) && !slices.Contains(known, key+"!") {
			return fmt.Errorf("it takes no %s", key)
		}
	}
	for _, key := range known {
		if name, required := strings.CutSuffix(key, "!"); required && args[name] == nil {
			return fmt.Errorf("it needs %s", name)
		}
	}
	return nil
}

// call runs an operation. An error of the SDK is a result; any other one fails the scenario.
func (r *run) call(o operation, args arguments) (result, error) {
	ctx := context.Background()
	if args["timeout_ms"] != nil {
		var cancel context.CancelFunc
		timeout := time.Duration(args.number("timeout_ms", 0)) * time.Millisecond
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	name := args.text("client", "main")
	found, err := o.call(r, ctx, r.clients[name], args)
	var failure *kimberlite.Error
	if errors.As(err, &failure) {
		return result{
			"error":           failure.Code.Name(),
			"error_detail":    failure.Detail,
			"error_retryable": failure.Retryable,
			"error_reason":    number(uint64(failure.Reason)),
			"error_stream_id": number(failure.StreamID),
		}, nil
	}
	return found, err
}

// stream returns a stream's id, given its name in this scenario or its number.
func (r *run) stream(args arguments) (kimberlite.StreamID, error) {
	return r.streamOf(args["stream"])
}

func (r *run) streamOf(value any) (kimberlite.StreamID, error) {
	if name, ok := value.(string); ok {
		if value = r.streams[name]; value == nil {
			return 0, fmt.Errorf("there is no stream %s", name)
		}
	}
	id, ok := value.(integer)
	if !ok {
		return 0, fmt.Errorf("%v is not a stream", value)
	}
	return kimberlite.StreamID(id.big().Uint64()), nil
}

// arguments are the arguments of a step, by name.
type arguments map[string]any

func (a arguments) text(name, usual string) string {
	if value, ok := a[name].(string); ok {
		return value
	}
	return usual
}

func (a arguments) number(name string, usual uint64) uint64 {
	if value, ok := a[name].(integer); ok {
		return value.big().Uint64()
	}
	return usual
}

// count returns a number. In Go, 0 means the default, so an explicit 0 becomes a negative number.
func (a arguments) count(name string, usual uint64) int {
	if value := a.number(name, usual); value != 0 {
		return int(value)
	}
	return -1
}

func (a arguments) key() kimberlite.AppendKey {
	return kimberlite.AppendKey{
		ProducerID: a.number("producer_id", 0), Sequence: a.number("sequence", 0),
	}
}

func (a arguments) list(name string) []any {
	list, _ := a[name].([]any)
	return list
}

// texts returns a list of texts; nil if there is none.
func (a arguments) texts(name string) (texts []string) {
	for _, text := range a.list(name) {
		texts = append(texts, fmt.Sprint(text))
	}
	return texts
}

// element returns the element at an index of each list that is long enough.
func (a arguments) element(index int) arguments {
	elements := arguments{}
	for name := range a {
		if list := a.list(name); index < len(list) {
			elements[name] = list[index]
		}
	}
	return elements
}

// data returns the text and bytes of a list.
func (a arguments) data(name string) ([][]byte, error) {
	list := a.list(name)
	all := make([][]byte, len(list))
	for i, one := range list {
		value, ok := one.(blob)
		if !ok {
			return nil, fmt.Errorf("%v is not data", one)
		}
		all[i] = []byte(value)
	}
	return all, nil
}
