// Command sdk is the Go SDK's benchmark program; it has the commands of
// src/bin/throughput.rs.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
)

var ctx = context.Background()

type work struct {
	client *kimberlite.Client
	stream kimberlite.StreamID
	sql    string
	batch  [][]byte
	typed  []kimberlite.NewEvent
	held   []kimberlite.Page
}

func newWork(address, token, name string) (*work, error) {
	if token == "-" {
		token = ""
	}
	config := kimberlite.Config{Addresses: []string{address}, TenantID: 1, AuthToken: token}
	client, err := kimberlite.Connect(config)
	if err != nil {
		return nil, err
	}
	w := &work{client: client, sql: "SELECT id, timestamp, data FROM " + name}
	for i := range 1000 {
		w.batch = append(w.batch, make([]byte, 100))
		w.typed = append(w.typed, kimberlite.NewEvent{
			Data: w.batch[i], Type: "visit.recorded", Subject: "patient/" + strconv.Itoa(i),
		})
	}
	w.stream, err = client.CreateStream(ctx, name, kimberlite.DataClassNonPHI)
	return w, err
}

func main() {
	var w *work
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		answer, err := "", error(nil)
		switch words[0] {
		case "open":
			if w != nil {
				w.client.Close()
			}
			answer = "0"
			w, err = newWork(words[1], words[2], words[3])
		default:
			if w == nil {
				w, err = newWork("memory:", "", "events")
			}
			if err == nil {
				answer, err = w.answer(words)
			}
		}
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(answer)
	}
}

func (w *work) answer(words []string) (string, error) {
	if words[0] == "latency" {
		return w.latency(words[1], words[2])
	}
	if words[0] == "hold" {
		done, err := w.hold()
		return strconv.Itoa(done), err
	}
	start := time.Now()
	done, err := w.transfer(words)
	return fmt.Sprint(float64(done) / time.Since(start).Seconds()), err
}

// transfer returns the number of events that a command has appended or read.
func (w *work) transfer(words []string) (int, error) {
	switch words[0] {
	case "four":
		return w.fourCallers(words[1:])
	case "append":
		return w.append(words[1])
	case "typed":
		return w.appendTyped(words[1])
	case "pages", "zero":
		return w.pages(kimberlite.ReadParams{Borrow: words[0] == "zero"})
	case "events":
		return w.events()
	case "query":
		return w.query()
	}
	return 0, fmt.Errorf("unknown command %v", words)
}

func (w *work) fourCallers(words []string) (int, error) {
	var done atomic.Int64
	errs := make(chan error)
	for range 4 {
		go func() {
			events, err := w.transfer(words)
			done.Add(int64(events))
			errs <- err
		}()
	}
	err := errors.Join(<-errs, <-errs, <-errs, <-errs)
	return int(done.Load()), err
}

func (w *work) append(count string) (int, error) {
	batches, err := strconv.Atoi(count)
	for i := 0; i < batches && err == nil; i++ {
		_, err = w.client.Append(ctx, w.stream, w.batch)
	}
	return batches * len(w.batch), err
}

func (w *work) appendTyped(count string) (int, error) {
	batches, err := strconv.Atoi(count)
	for i := 0; i < batches && err == nil; i++ {
		_, err = w.client.AppendEvents(ctx, w.stream, w.typed)
	}
	return batches * len(w.typed), err
}

// hold keeps every page of the stream until the program exits.
func (w *work) hold() (int, error) {
	events := 0
	for page, err := range w.client.PagesWith(ctx, w.stream, kimberlite.ReadParams{Borrow: true}) {
		if err != nil {
			return 0, err
		}
		page.Retain()
		w.held, events = append(w.held, page), events+page.Len()
	}
	debug.FreeOSMemory()
	return events, nil
}

func (w *work) pages(params kimberlite.ReadParams) (int, error) {
	events := 0
	for page, err := range w.client.PagesWith(ctx, w.stream, params) {
		if err != nil {
			return 0, err
		}
		events += page.Len()
	}
	return events, nil
}

// events reads event by event.
func (w *work) events() (int, error) {
	events := 0
	for event, err := range w.client.EventsWith(ctx, w.stream, kimberlite.ReadParams{}) {
		if err != nil {
			return 0, err
		}
		events += len(event.Data) / 100
	}
	return events, nil
}

func (w *work) query() (int, error) {
	rows, err := w.client.QueryWith(ctx, kimberlite.QueryOptions{Batches: true}, w.sql)
	if err != nil {
		return 0, err
	}
	defer rows.Close()
	count := 0
	var id, timestamp int64
	var data []byte
	for rows.Next() {
		if err := rows.Scan(&id, &timestamp, &data); err != nil {
			return 0, err
		}
		count++
	}
	return count, rows.Err()
}

// latency returns the median and the 99th percentile of single calls, in µs.
func (w *work) latency(what, times string) (string, error) {
	count, err := strconv.Atoi(times)
	if err != nil {
		return "", err
	}
	one := [][]byte{make([]byte, 100)}
	call := func() (err error) {
		if what == "append" {
			_, err = w.client.Append(ctx, w.stream, one)
		} else {
			_, err = w.client.Read(ctx, w.stream, kimberlite.ReadOptions{MaxEvents: 1})
		}
		return err
	}
	for range count / 10 {
		if err := call(); err != nil {
			return "", err
		}
	}
	taken := make([]time.Duration, count)
	for i := range taken {
		start := time.Now()
		if err := call(); err != nil {
			return "", err
		}
		taken[i] = time.Since(start)
	}
	slices.Sort(taken)
	at := func(share float64) float64 {
		return float64(taken[int(float64(count-1)*share)].Nanoseconds()) / 1e3
	}
	return fmt.Sprintf("%.3f %.3f", at(0.50), at(0.99)), nil
}
