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
