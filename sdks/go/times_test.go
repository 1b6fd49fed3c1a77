package kimberlite_test

import (
	"context"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

// Every SDK reads the same time from a cell, or none.
func TestSharedTimes(t *testing.T) {
	if _, err := os.Stat("../../test-fixtures"); err != nil {
		t.Skip("the fixtures are only in the repository")
	}
	client := kimberlitetest.Open(t)
	cases := strings.TrimSpace(string(must(os.ReadFile("../../test-fixtures/times.tsv"))))
	for _, line := range strings.Split(cases, "\n") {
		sql, want, _ := strings.Cut(strings.TrimSpace(line), "\t")
		sql = "SELECT * FROM (VALUES (1), (2)), (" + sql + ")"
		for rows := must(client.Query(context.Background(), sql)); rows.Next(); {
			got, moment := "error", time.Time{}
			if rows.Scan(new(int64), &moment) == nil {
				got = strconv.FormatInt(moment.UnixMicro(), 10)
			}
			if got != want {
				t.Errorf("%s: got %s", line, got)
			}
		}
	}
}

// BenchmarkScanTimes queries 10,000 times, and reports what scanning each takes.
func BenchmarkScanTimes(b *testing.B) {
	const rowCount = 10_000
	client := kimberlitetest.Open(b)
	for _, value := range []string{"i", "'2026-01-02T03:04:05.123456Z'"} {
		sql := "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?) " +
			"SELECT " + value + " FROM n"
		b.Run(value, func(b *testing.B) {
			var moment time.Time
			var elapsed time.Duration
			for range b.N {
				rows := must(client.Query(context.Background(), sql, rowCount))
				start := time.Now()
				for rows.Next() {
					must(0, rows.Scan(&moment))
				}
				elapsed += time.Since(start)
			}
			b.ReportMetric(float64(elapsed)/float64(b.N*rowCount), "ns/cell")
		})
	}
}
