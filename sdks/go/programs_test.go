package kimberlite_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// tool runs the go command as a user would, and returns its output.
func tool(t *testing.T, folder string, arguments ...string) (string, error) {
	t.Helper()
	command := exec.Command("go", arguments...)
	command.Dir = folder
	output, err := command.CombinedOutput()
	return string(output), err
}

// The types prevent mistakes: the compiler finds each mistake in testdata/types, and no others.
func TestTypesRefuseMistakes(t *testing.T) {
	source, err := os.ReadFile("testdata/types/wrong.go")
	if err != nil {
		t.Fatal(err)
	}
	output, err := tool(t, "testdata/types", "build", "-gcflags=-e", ".")
	if err == nil {
		t.Fatal("it compiles")
	}
	said := map[int]string{}
	mistake := regexp.MustCompile(`wrong\.go:(\d+):\d+: (.*)`)
	for _, found := range mistake.FindAllStringSubmatch(output, -1) {
		line, _ := strconv.Atoi(found[1])
		said[line] += found[2]
	}
	for i, line := range strings.Split(string(source), "\n") {
		_, wanted, wants := strings.Cut(line, `// want "`)
		text := said[i+1]
		if wants != (text != "") || !strings.Contains(text, strings.TrimSuffix(wanted, `"`)) {
			t.Errorf("line %d: %s\nthe compiler says %q", i+1, line, text)
		}
	}
}

// The examples run as they are, and print what they should.
func TestExamples(t *testing.T) {
	examples, err := filepath.Abs("../../examples/go")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(examples); err != nil {
		t.Skip("the examples are only in the repository")
	}
	for name, expected := range map[string]string{
		"readme":              "1 fracture",
		"quickstart":          "verify: valid=true, 3 events, heads equal=true",
		"attributes":          "visit.created patient/7\n" + `{"specversion":"1.0","id":"0-`,
		"transactions":        "[1 0]\nthe address is taken",
		"read_models":         "account-1 1 withdrawn\nmap[account-1:70 account-2:50]",
		"consumers":           "caught up after 2 events",
		"service":             "rows: 4, total: 140, parked: 1",
		"cluster":             "connected: 0 streams",
		"crud":                "history: 5 events",
		"sql_tools":           "1 visit, last at 2026-01-30 10:00:00 +0000 UTC",
		"audit_trail":         "heads equal=true",
		"live_subscription":   "followed up to offset 300",
		"multi_tenant":        "tenant 1 sees neither",
		"connection_pooling":  "100 appends from 100 goroutines",
		"compliance_patterns": "every pattern held",
		"troubleshooting":     "every error was understood",
		"governance": "proven: visits patient/7\ndenied: ask an administrator\n" +
			"1 erased, 1 kept\nremoved from every member",
	} {
		t.Run(name, func(t *testing.T) {
			program := filepath.Join(t.TempDir(), "example")
			// Linking is faster without debug information.
			build := []string{"build", "-ldflags=-s -w", "-o", program, name + ".go"}
			if output, err := tool(t, examples, build...); err != nil {
				t.Fatal(output)
			}
			command := exec.Command(program)
			command.Dir = t.TempDir()
			if name == "governance" {
				command.Dir = "../../test-fixtures/proofs"
			}
			output, err := command.CombinedOutput()
			if err != nil || !strings.Contains(string(output), expected) {
				t.Errorf("%v\n%s", err, output)
			}
		})
	}
}
