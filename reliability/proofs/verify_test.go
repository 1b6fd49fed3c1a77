package proofs

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/mod/sumdb/note"
)

// database is an embedded database, accessed through the CLI that KIMBERLITE_CLI names.
type database struct {
	t                      *testing.T
	directory, key, origin string
}

func newDatabase(t *testing.T) *database {
	db := &database{t: t, directory: t.TempDir()}
	db.key = strings.TrimSpace(db.ok("key", "new", "--signing", "clinic.example", "sign.key"))
	db.ok("streams", "create", "visits", "--class", "phi")
	db.origin, _, _ = strings.Cut(db.ok("sign"), "\n")
	return db
}

// run requires an exit code, and returns the standard output and error.
func (db *database) run(code int, arguments ...string) (string, string) {
	db.t.Helper()
	var messages strings.Builder
	command := exec.Command(os.Getenv("KIMBERLITE_CLI"), arguments...)
	command.Dir, command.Stderr = db.directory, &messages
	command.Env = []string{"KIMBERLITE_ADDRESS=embedded:db?signing_key_file=sign.key"}
	output, err := command.Output()
	if command.ProcessState.ExitCode() != code {
		db.t.Fatalf("$KIMBERLITE_CLI %v: %v, expected %d: %s", arguments, err, code, &messages)
	}
	return string(output), messages.String()
}

func (db *database) ok(arguments ...string) string {
	db.t.Helper()
	output, _ := db.run(0, arguments...)
	return output
}

func (db *database) path(name string) string {
	return filepath.Join(db.directory, name)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Go accepts proofs in trees of several sizes, with and without later blocks.
func TestAcceptsProofs(t *testing.T) {
	db := newDatabase(t)
	for first := uint64(0); first < 18; first += 3 {
		db.ok("append", "visits", fmt.Sprint(first), fmt.Sprint(first+1), "--subject", "patient/7")
		db.ok("append", "visits", fmt.Sprint(first+2))
		db.ok("sign")
		for _, offset := range []uint64{0, first + 1, first + 2} {
			event, err := Verify(db.ok("prove", "visits", fmt.Sprint(offset)), db.key, db.origin)
			if err != nil || event != (Event{"visits", offset, fmt.Sprint(offset), false}) {
				t.Fatalf("offset %d: %v, %v", offset, event, err)
			}
		}
	}
}

// Go tells a commit time that a migration supplied from one that the database assigned.
func TestShowsSuppliedTimes(t *testing.T) {
	db := &database{t: t, directory: t.TempDir()}
	db.key = strings.TrimSpace(db.ok("key", "new", "--signing", "clinic.example", "sign.key"))
	check(t, os.WriteFile(db.path("db.toml"), []byte("data_dir = 'db'\n"), 0o600))
	row := `{"at": "2015-03-01T08:00:00Z", "what": "old"}`
	check(t, os.WriteFile(db.path("old.ndjson"), []byte(row+"\n"), 0o600))
	db.ok("migrate", "import", "old.ndjson", "--config", "db.toml", "--create", "phi",
		"--stream", "visits", "--data-from", "what", "--commit-time-from", "at")
	db.ok("migrate", "seal", "--config", "db.toml")
	db.ok("append", "visits", "new")
	db.origin, _, _ = strings.Cut(db.ok("sign"), "\n")
	for _, expected := range []Event{{"visits", 0, "old", true}, {"visits", 1, "new", false}} {
		event, err := Verify(db.ok("prove", "visits", fmt.Sprint(expected.Offset)), db.key, db.origin)
		if err != nil || event != expected {
			t.Fatalf("got %v, expected %v: %v", event, expected, err)
		}
	}
}

// Go rejects a change to any line, to the event, to its stream, or to the origin.
func TestRejectsAlteredProofs(t *testing.T) {
	db := newDatabase(t)
	db.ok("append", "visits", "check-up", "--subject", "patient/7")
	db.ok("sign")
	proof := db.ok("prove", "visits", "0")
	_, err := Verify(proof, db.key, db.origin)
	check(t, err)
	reject := func(old, replacement, origin string) {
		if _, err := Verify(strings.Replace(proof, old, replacement, 1), db.key, origin); err == nil {
			t.Errorf("accepted %q for %s", replacement, origin)
		}
	}
	reject("", "", db.origin+"1")
	lines := strings.Split(proof, "\n")
	for _, line := range lines[2:] {
		if altered := []byte(line); line != "" {
			altered[len(line)*9/10] ^= 1
			reject("\n"+line+"\n", "\n"+string(altered)+"\n", db.origin)
		}
	}
	encoded := strings.TrimPrefix(lines[1], "extra ")
	extra, err := base64.StdEncoding.DecodeString(encoded)
	check(t, err)
	for _, text := range []string{"check-up", "patient/7", "visits"} {
		altered := bytes.Replace(extra, []byte(text), []byte(strings.ToUpper(text)), 1)
		reject(encoded, base64.StdEncoding.EncodeToString(altered), db.origin)
	}
}

// A key that Go generated signs alongside Kimberlite's, and Go reproduces the note byte for byte.
func TestKeysAreInterchangeable(t *testing.T) {
	db := newDatabase(t)
	private, _, err := note.GenerateKey(rand.Reader, "clinic.example")
	check(t, err)
	file, err := os.ReadFile(db.path("sign.key"))
	check(t, err)
	file = append(file, private...)
	check(t, os.WriteFile(db.path("sign.key"), file, 0o600))
	var signers []note.Signer
	for _, line := range strings.Split(string(file), "\n")[1:] {
		signer, err := note.NewSigner(line)
		check(t, err)
		signers = append(signers, signer)
	}
	signed := db.ok("sign")
	text, _, _ := strings.Cut(signed, "\n\n")
	expected, err := note.Sign(&note.Note{Text: text + "\n"}, signers...)
	if err != nil || signed != string(expected) {
		t.Fatalf("got %q, expected %q: %v", signed, expected, err)
	}
}
