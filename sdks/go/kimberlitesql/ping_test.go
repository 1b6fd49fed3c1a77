package kimberlitesql_test

import (
	"context"
	"database/sql"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// serve starts a server with a token for each set of options, and returns their connection strings.
func serve(t *testing.T, options ...string) (dsns []string) {
	built := filepath.Dir(os.Getenv(native.Variable))
	program, err := exec.LookPath(filepath.Join(built, "kimberlite-server"))
	if err != nil {
		t.Fatal("the server is missing; build it with: cargo xtask build")
	}
	top := t.TempDir()
	command := func(line string) *exec.Cmd {
		cmd := exec.Command(program, strings.Fields(line+" --config=server.toml")...)
		cmd.Dir = top
		return cmd
	}
	expectError(t, os.WriteFile(top+"/server.toml", []byte("tenants = [1]\n"), 0o600), nil)
	for i, option := range options {
		line := "token --add --tenants=1 --name=" + string(rune('a'+i)) + " " + option
		token := regexp.MustCompile(`(?m)^kmb_\S+`).Find(must(command(line).Output()))
		dsns = append(dsns, "kimberlite://:"+string(token))
	}
	must(command("init").Output())
	server := command("--listen=127.0.0.1:0 --port-file=port")
	expectError(t, server.Start(), nil)
	t.Cleanup(func() { _, _ = server.Process.Kill(), server.Wait() })
	var port []byte
	for start := time.Now(); !strings.HasSuffix(string(port), "\n"); {
		if time.Since(start) > 2*time.Minute {
			t.Fatal("the server did not start")
		}
		time.Sleep(10 * time.Millisecond)
		port, _ = os.ReadFile(top + "/port")
	}
	for i := range dsns {
		dsns[i] += "@127.0.0.1:" + strings.TrimSpace(string(port)) + "/1"
	}
	return dsns
}

// No kind of token gets a refusal in the audit trail for a health check.
func TestPingIsNeverRefused(t *testing.T) {
	var db *sql.DB
	for _, dsn := range serve(t,
		"--role=reader --grant=read:visits", "--role=writer --grant=append:visits",
		"--role=reader --require-actor", "--role=auditor --grant=read:_audit", "--role=admin",
	) {
		db = must(sql.Open("kimberlite", dsn))
		defer db.Close()
		expectError(t, db.Ping(), nil)
	}
	var refusals int
	row := db.QueryRow("SELECT count(*) FROM _audit WHERE event = 'access_refused'")
	if err := row.Scan(&refusals); err != nil || refusals != 0 {
		t.Fatalf("%d refusals, error %v", refusals, err)
	}
}

// Ping is answered by the server, not by the client's own validation.
func TestPingReachesTheServer(t *testing.T) {
	var db *sql.DB
	t.Run("while it runs", func(t *testing.T) {
		db = must(sql.Open("kimberlite", serve(t, "--role=reader")[0]))
		expectError(t, db.Ping(), nil)
	})
	if db == nil {
		t.FailNow()
	}
	defer db.Close()
	brief, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	if db.PingContext(brief) == nil {
		t.Fatal("a stopped server responded")
	}
}
