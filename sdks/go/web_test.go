//go:build unix

package kimberlite_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// launch starts a program, and kills it at the end of the test.
func launch(t *testing.T, command *exec.Cmd) {
	must(0, command.Start())
	t.Cleanup(func() { _, _ = command.Process.Kill(), command.Wait() })
}

// pollUntil waits for a condition; the limit only ends a failing test.
func pollUntil(t *testing.T, what string, holds func() bool) {
	for start := time.Now(); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Since(start) > 2*time.Minute {
			t.Fatal("timed out waiting until", what)
		}
	}
}

// The net/http example starts before its database, and finishes a running request after SIGTERM.
func TestWebExample(t *testing.T) {
	if _, err := os.Stat("../../examples/go"); err != nil {
		t.Skip("the examples are only in the repository")
	}
	program := filepath.Join(t.TempDir(), "web")
	if output, err := tool(t, "../../examples/go", "build", "-o", program, "web.go"); err != nil {
		t.Fatal(output)
	}
	reserved := must(net.Listen("tcp", "127.0.0.1:0"))
	database := reserved.Addr().String()
	reserved.Close()

	web := exec.Command(program, "-listen=127.0.0.1:0", "-database="+database, "-timeout=2s")
	web.Env = append(os.Environ(), "KIMBERLITE_TOKEN=secret")
	output := bufio.NewReader(must(web.StdoutPipe()))
	launch(t, web)
	address := strings.TrimSpace(strings.TrimPrefix(must(output.ReadString('\n')), "listening on"))
	post := func() int {
		response := must(http.Post("http://"+address+"/visits", "", strings.NewReader("{}")))
		response.Body.Close()
		return response.StatusCode
	}
	if status := post(); status != http.StatusServiceUnavailable {
		t.Fatal("without a database:", status)
	}

	server := filepath.Join(filepath.Dir(os.Getenv(native.Variable)), "kimberlite-server")
	launch(t, exec.Command(server,
		"--listen="+database, "--data-dir="+t.TempDir()+"/data", "--dev-token=secret"))
	pollUntil(t, "a request succeeds", func() bool { return post() == http.StatusOK })

	// The status 100 shows that the handler is waiting for the body.
	running := must(net.Dial("tcp", address))
	defer running.Close()
	responses := bufio.NewReader(running)
	fmt.Fprint(running,
		"POST /visits HTTP/1.1\r\nHost: web\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n")
	must(http.ReadResponse(responses, nil))
	must(0, web.Process.Signal(syscall.SIGTERM))
	pollUntil(t, "the listener closes", func() bool {
		probe, err := net.Dial("tcp", address)
		return err != nil || probe.Close() != nil
	})
	fmt.Fprint(running, "{}")
	response := must(http.ReadResponse(responses, nil))
	if offset := string(must(io.ReadAll(response.Body))); response.StatusCode != http.StatusOK ||
		offset == "0" {
		t.Error(response.Status, offset)
	}
	if err := web.Wait(); err != nil {
		t.Error(err)
	}
}
