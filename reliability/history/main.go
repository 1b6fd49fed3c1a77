// Command history checks with porcupine that a stream is linearizable: the results that its clients
// recorded must fit an order of the calls in which each takes effect between its start and its end.
// The last line of the file holds what the stream contains in the end.
//
//	history FILE
package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"time"

	"github.com/anishathalye/porcupine"
)

// call is a line of a history file.
type call struct {
	Client  int      `json:"client"`
	Op      string   `json:"op"`
	Value   uint64   `json:"value"`
	Begin   int64    `json:"begin"`
	End     int64    `json:"end"`
	Offset  *uint64  `json:"offset"`
	Unknown bool     `json:"unknown"`
	Error   string   `json:"error"`
	Length  uint64   `json:"length"`
	Digest  string   `json:"digest"`
	Values  []uint64 `json:"values"`
}

// state is a stream's number of events, and an FNV-1a hash over them.
type state struct {
	length, digest uint64
}

const (
	fnvOffset = 0xcbf29ce484222325
	fnvPrime  = 0x100000001b3
)

func (s state) extended(value uint64) state {
	digest := s.digest
	for i := 0; i < 8; i++ {
		digest = (digest ^ (value >> (8 * i) & 0xff)) * fnvPrime
	}
	return state{s.length + 1, digest}
}

// step reports whether the call's result fits the state, and returns the state after it.
func step(before, input, output any) (bool, any) {
	s, c := before.(state), input.(call)
	if c.Op == "read" {
		return c.Length == s.length && c.Digest == strconv.FormatUint(s.digest, 10), s
	}
	return *c.Offset == s.length, s.extended(c.Value)
}

var model = porcupine.Model{
	Init: func() any { return state{0, fnvOffset} },
	Step: step,
	DescribeOperation: func(input, output any) string {
		c := input.(call)
		return fmt.Sprintf("%s %d -> %v %d", c.Op, c.Value, c.Offset, c.Length)
	},
}

func load(path string) ([]call, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var calls []call
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, 1<<30)
	for lines.Scan() {
		var c call
		if err := json.Unmarshal(lines.Bytes(), &c); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		calls = append(calls, c)
	}
	return calls, lines.Err()
}

// settle compares the appends with what the stream finally holds: each acknowledged one is there
// once, at its offset, and no rejected one. An append of unknown outcome gets its offset if it is
// there, and otherwise counts as rejected; without this the search would try them in every order.
func settle(calls []call, final call) ([]call, error) {
	offsets := map[uint64]uint64{}
	last := state{0, fnvOffset}
	for offset, value := range final.Values {
		if first, found := offsets[value]; found {
			return nil, fmt.Errorf("append %d is there twice, at %d and %d", value, first, offset)
		}
		offsets[value] = uint64(offset)
		last = last.extended(value)
	}
	var settled []call
	for _, c := range calls {
		offset, found := offsets[c.Value]
		switch {
		case c.Op != "append":
		case c.Unknown && found:
			c.Offset = &offset
		case c.Unknown:
			c.Unknown = false
		case c.Offset == nil && found:
			return nil, fmt.Errorf("append %d was rejected with %s, but is at %d", c.Value, c.Error, offset)
		case c.Offset != nil && (!found || offset != *c.Offset):
			return nil, fmt.Errorf("append %d was acknowledged at %d, but is not there", c.Value, *c.Offset)
		}
		settled = append(settled, c)
	}
	final.Op, final.Length, final.Digest = "read", last.length, strconv.FormatUint(last.digest, 10)
	return append(settled, final), nil
}

// operations leaves out calls without an effect: failed reads and rejected appends.
func operations(calls []call) []porcupine.Operation {
	var operations []porcupine.Operation
	next := 1 << 20
	for _, c := range calls {
		client, end := c.Client, c.End
		switch {
		case c.Unknown:
			// It may take effect at any later time, while its client already makes other calls.
			client, end = next, math.MaxInt64
			next++
		case c.Error != "":
			continue
		}
		operations = append(operations, porcupine.Operation{
			ClientId: client, Input: c, Call: c.Begin, Output: nil, Return: end,
		})
	}
	return operations
}

// check returns an error unless the calls, the last of which is the final content, are linearizable.
func check(calls []call) error {
	if len(calls) < 2 || calls[len(calls)-1].Op != "final" {
		return errors.New("the history is empty, or lacks the final content")
	}
	settled, err := settle(calls[:len(calls)-1], calls[len(calls)-1])
	if err != nil {
		return err
	}
	result := porcupine.CheckOperationsTimeout(model, operations(settled), 5*time.Minute)
	if result != porcupine.Ok {
		return fmt.Errorf("porcupine's verdict on %d calls: %s", len(settled), result)
	}
	return nil
}

func run() error {
	if len(os.Args) != 2 {
		return errors.New("usage: history FILE")
	}
	calls, err := load(os.Args[1])
	if err != nil {
		return err
	}
	if err := check(calls); err != nil {
		return err
	}
	unknown := 0
	for _, c := range calls {
		if c.Unknown {
			unknown++
		}
	}
	fmt.Printf("%d calls, %d of them of unknown outcome: linearizable\n", len(calls), unknown)
	return nil
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}
