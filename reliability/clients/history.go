// Command history appends to and reads one stream on request; reliability/src/callers.rs describes
// the lines.
//
//	history ADDRESS TOKEN STREAM TIMEOUT_MS
package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
)

func number(text string) uint64 {
	value, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	client, err := kimberlite.Connect(kimberlite.Config{
		Addresses: []string{os.Args[1]},
		AuthToken: os.Args[2],
		Keepalive: time.Second,
		Timeout:   time.Duration(number(os.Args[4])) * time.Millisecond,
	})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, stream := context.Background(), kimberlite.StreamID(number(os.Args[3]))
	next, digest := kimberlite.ReadOptions{MaxEvents: 100_000}, fnv.New64a()
	call := func(line string) (string, error) {
		if line != "read" {
			event := binary.LittleEndian.AppendUint64(nil, number(line))
			offset, err := client.Append(ctx, stream, [][]byte{event})
			return fmt.Sprintf("offset %d", offset), err
		}
		events, err := client.Read(ctx, stream, next)
		for _, event := range events {
			digest.Write(event.Data)
			next.FromOffset++
		}
		return fmt.Sprintf("read %d %d", next.FromOffset, digest.Sum64()), err
	}
	fmt.Println("ready")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		answer, err := call(lines.Text())
		var failure *kimberlite.Error
		switch {
		case err == nil:
			fmt.Println(answer)
		case !errors.As(err, &failure):
			log.Fatal(err)
		case failure.AppendKey != nil:
			fmt.Println("unknown", failure.Code.Name())
		default:
			fmt.Println("error", failure.Code.Name())
		}
	}
}
