//go:build witnesses

package proofs

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/transparency-dev/formats/log"
	cosignature "github.com/transparency-dev/formats/note"
	"github.com/transparency-dev/formats/proof"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
	"golang.org/x/mod/sumdb/note"
)

// witness is a litewitness process on a loopback port.
type witness struct {
	url, key, state string
}

func tool(name string, arguments ...string) *exec.Cmd {
	command := exec.Command(filepath.Join(os.Getenv("GOBIN"), name), arguments...)
	command.Stderr = os.Stderr
	return command
}

// serveKey runs a private SSH agent, which is how litewitness accesses its key.
func serveKey(t *testing.T, socket string, key ed25519.PrivateKey) {
	keys := agent.NewKeyring()
	check(t, keys.Add(agent.AddedKey{PrivateKey: key}))
	listener, err := net.Listen("unix", socket)
	check(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for connection, err := listener.Accept(); err == nil; connection, err = listener.Accept() {
			go agent.ServeAgent(keys, connection)
		}
	}()
}

func startWitness(t *testing.T, name string) witness {
	directory := t.TempDir()
	socket, state := filepath.Join(directory, "agent"), filepath.Join(directory, "state")
	public, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	serveKey(t, socket, private)
	sshKey, err := ssh.NewPublicKey(public)
	check(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	address := listener.Addr().String()
	check(t, listener.Close())

	process := tool("litewitness", "-name", name, "-db", state, "-listen", address,
		"-ssh-agent", socket, "-key", ssh.FingerprintSHA256(sshKey))
	check(t, process.Start())
	exited := make(chan struct{})
	go func() { process.Wait(); close(exited) }()
	t.Cleanup(func() { process.Process.Kill(); <-exited })
	for {
		if connection, err := net.Dial("tcp", address); err == nil {
			connection.Close()
			break
		}
		select {
		case <-exited:
			t.Fatal("litewitness exited")
		case <-time.After(20 * time.Millisecond):
		}
	}
	typed := append([]byte{4}, public...)
	id := sha256.Sum256(append([]byte(name+"\n"), typed...))
	key := fmt.Sprintf("%s+%x+%s", name, id[:4], base64.StdEncoding.EncodeToString(typed))
	return witness{"http://" + address, key, state}
}

func (w witness) register(db *database) {
	check(db.t, tool("witnessctl", "add-log", "-db", w.state, "-origin", db.origin).Run())
	check(db.t, tool("witnessctl", "add-key", "-db", w.state, "-origin", db.origin, "-key", db.key).Run())
}

func (w witness) with(arguments ...string) []string {
	return append(arguments, "--witness", w.url, "--witness-key", w.key)
}

// Two witnesses at different sizes cosign one proof, which both implementations then accept.
func TestCosigning(t *testing.T) {
	db, first, second := newDatabase(t), startWitness(t, "one.example"), startWitness(t, "two.example")
	first.register(db)
	second.register(db)
	for _, w := range []witness{first, second, first, first, second, first, first} {
		db.ok("append", "visits", "check-up")
		db.ok(w.with("sign")...)
	}
	text := db.ok(second.with(first.with("prove", "visits", "3")...)...)

	var parsed proof.TLogProof
	check(t, parsed.Unmarshal([]byte(text)))
	own, err := note.NewVerifier(db.key)
	check(t, err)
	for _, w := range []witness{first, second} {
		verifier, err := cosignature.NewVerifierForCosignatureV1(w.key)
		check(t, err)
		_, _, opened, err := log.ParseCheckpoint(parsed.Checkpoint, db.origin, own, verifier)
		if err != nil || len(opened.Sigs) != 2 {
			t.Fatalf("%v: %s", err, text)
		}
	}
	verify := func(code int, contents []byte) {
		check(t, os.WriteFile(db.path("proof"), contents, 0o600))
		db.run(code, "verify", "--proof", "proof", "--public-key", db.key, "--origin", db.origin,
			"--witness-key", first.key, "--witness-key", second.key)
	}
	verify(0, parsed.Marshal())
	verify(7, []byte(db.ok(first.with("prove", "visits", "3")...)))
}

// A witness exposes a database that was replaced by an earlier copy, even after it grows again.
func TestFork(t *testing.T) {
	db, w := newDatabase(t), startWitness(t, "one.example")
	w.register(db)
	check(t, os.CopyFS(db.path("copy"), os.DirFS(db.path("db"))))
	grow := func(data string, count int) {
		for range count {
			db.ok("append", "visits", data)
			db.ok("sign")
		}
	}
	fails := func(words string) {
		if _, message := db.run(7, w.with("sign")...); !strings.Contains(message, words) {
			t.Fatal(message)
		}
	}
	grow("original", 2)
	db.ok(w.with("sign")...)
	check(t, os.RemoveAll(db.path("db")))
	check(t, os.Rename(db.path("copy"), db.path("db")))
	fails("rolled back")
	grow("forged", 4)
	fails("contradicts")
}
