package main

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
)

// The streams over which the events that are followed lie, and how many of them one query fetches.
const (
	followedStreams = 100
	followedPage    = 10000
)

// measureEventStore uses PostgreSQL as event stores on it do: a table of streams with their versions,
// and one of events with a global sequence.
func measureEventStore(ctx context.Context, p *postgres, s settings) error {
	report := func(work string, figure float64) { fmt.Printf("PostgreSQL\t%s\t%g\n", work, figure) }
	_, err := p.pool.Exec(ctx, `CREATE TABLE streams (id bigint PRIMARY KEY, version bigint NOT NULL);
		CREATE TABLE stream_events (seq_id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
			stream_id bigint NOT NULL REFERENCES streams, version bigint NOT NULL,
			at timestamptz NOT NULL DEFAULT clock_timestamp(), data bytea NOT NULL, UNIQUE (stream_id, version));
		INSERT INTO streams SELECT generate_series(0, 999), 0`)
	if err != nil {
		return err
	}
	event := []byte(strings.Repeat("x", eventBytes))
	_, err = p.pool.Exec(ctx, `INSERT INTO stream_events (stream_id, version, data)
		SELECT n / 10 % $1, n, $2 FROM generate_series(0, $3::bigint - 1) AS n`, followedStreams, event, s.events)
	if err != nil {
		return err
	}
	followed, err := followRate(ctx, p, s.events)
	if err != nil {
		return err
	}
	report("catching up, appends of 10", followed)

	transfers := newTransfers(ctx, p, event)
	p50, _, err := latency(s, transfers.one)
	if err != nil {
		return err
	}
	report("one transaction at a time, p50", p50)
	events, err := rate(s, cap(transfers.idle), 2, transfers.one)
	report("64 transactions in flight", events)
	return err
}

// followRate reads all events by their sequence, page by page, and returns events per second.
func followRate(ctx context.Context, p *postgres, events int) (float64, error) {
	if _, err := p.pool.Exec(ctx, "VACUUM ANALYZE stream_events"); err != nil {
		return 0, err
	}
	var last, stream, version int64
	var at time.Time
	var data []byte
	start := time.Now()
	for count := int64(0); count < int64(events); {
		rows, _ := p.pool.Query(ctx, `SELECT seq_id, stream_id, version, at, data FROM stream_events
			WHERE seq_id > $1 ORDER BY seq_id LIMIT $2`, last, followedPage)
		tag, err := pgx.ForEachRow(rows, []any{&last, &stream, &version, &at, &data}, func() error { return nil })
		if err != nil || tag.RowsAffected() == 0 {
			return 0, fmt.Errorf("following ended after %d events: %v", count, err)
		}
		count += tag.RowsAffected()
	}
	return float64(events) / time.Since(start).Seconds(), nil
}

// transfers appends to pairs of streams, each pair in one transaction at a time.
type transfers struct {
	ctx      context.Context
	postgres *postgres
	event    []byte
	idle     chan int
	versions []atomic.Int64
}

func newTransfers(ctx context.Context, p *postgres, event []byte) *transfers {
	t := &transfers{ctx, p, event, make(chan int, 64), make([]atomic.Int64, 64)}
	for pair := range cap(t.idle) {
		t.idle <- pair
	}
	return t
}

// one is a single statement, so that it takes one round trip and one commit.
func (t *transfers) one() error {
	pair := <-t.idle
	defer func() { t.idle <- pair }()
	tag, err := t.postgres.pool.Exec(t.ctx, `WITH moved AS (
			UPDATE streams SET version = version + 1 WHERE id IN ($1::bigint, $1::bigint + 1) AND version = $2 RETURNING id, version)
		INSERT INTO stream_events (stream_id, version, data) SELECT id, version, $3 FROM moved`,
		int64(followedStreams+2*pair), t.versions[pair].Add(1)-1, t.event)
	if err == nil && tag.RowsAffected() != 2 {
		return fmt.Errorf("a transaction appended %d events", tag.RowsAffected())
	}
	return err
}
