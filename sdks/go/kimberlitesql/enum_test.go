package kimberlitesql_test

import (
	"log/slog"
	"testing"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitesql"
)

// An enum finds its name and its number, and Enum reads both.
func TestEnumsMatchNamesAndNumbers(t *testing.T) {
	db, _ := clinic(t)
	const levels = `SELECT count(*) FROM json_each('["WARN", 4, "INFO", 0]') WHERE value = ?`
	expect(t, db.QueryRow(levels, slog.LevelWarn), 2)

	var named, numbered slog.Level
	present, absent := new(slog.Level), new(slog.Level)
	expectError(t, db.QueryRow("SELECT 'WARN', 4, 'WARN', NULL").Scan(
		kimberlitesql.Enum(&named), kimberlitesql.Enum(&numbered),
		kimberlitesql.Enum(&present), kimberlitesql.Enum(&absent)), nil)
	if named != slog.LevelWarn || numbered != named || *present != named || absent != nil {
		t.Error(named, numbered, present, absent)
	}
	for _, query := range []string{"SELECT 'other'", "SELECT NULL", "SELECT 1.5"} {
		err := db.QueryRow(query).Scan(kimberlitesql.Enum(&named))
		expectError(t, err, kimberlite.ErrInvalidArgument)
	}
}
