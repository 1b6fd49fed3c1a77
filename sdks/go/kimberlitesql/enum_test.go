package kimberlitesql_test

import (
	"encoding/json"
	"log/slog"
	"math"
	"strconv"
	"testing"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitesql"
)

// cents are stored as dollars.
type cents int64

func (c cents) MarshalJSON() ([]byte, error) { return json.Marshal(float64(c) / 100) }

func (c *cents) UnmarshalJSON(data []byte) error {
	dollars, err := strconv.ParseFloat(string(data), 64)
	*c = cents(math.Round(dollars * 100))
	return err
}

// A prepared statement binds an amount as events store it, and Enum reads it back.
func TestAmountsHaveTheirStoredUnit(t *testing.T) {
	db, _ := clinic(t)
	find, err := db.Prepare("SELECT value FROM json_each('[2000, 20]') WHERE value = ?")
	expectError(t, err, nil)
	defer find.Close()
	expect(t, find.QueryRow(cents(2000)), 20)
	var found cents
	expectError(t, find.QueryRow(20).Scan(kimberlitesql.Enum(&found)), nil)
	if found != 2000 {
		t.Error(found)
	}
}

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
