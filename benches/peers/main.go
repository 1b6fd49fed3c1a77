// Command peers measures other databases with the work that docs/BENCHMARKS.md describes for
// Kimberlite: events of 100 bytes over the loopback interface, durable before they are acknowledged.
// It starts each database in its own folder and on its own port, and stops it afterwards. It prints
// a line per figure with peer, work and figure, separated by tabs.
//
//	peers -folder FOLDER [-peers postgres,nats,etcd] [-events N] [-seconds N] [-members N]
//	peers -folder FOLDER -serve postgres
//
// With -serve it starts one database and reads lines of CLIENTS SECONDS from standard input. It answers
// each with the result of this many clients, each with one append in flight: appends per second, then
// the latency of every append in microseconds.
package main

import (
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	eventBytes = 100
	batch      = 1000
)

// A peer is a database under measurement.
type peer interface {
	// start runs the database in an empty folder, with each member's ports for clients and for the others.
	start(ctx context.Context, folder string, ports, memberPorts []int) error
	// appendOne makes one event durable.
	appendOne(ctx context.Context, data []byte) error
	// appendBatch makes events durable together, in the fastest way that the database documents.
	appendBatch(ctx context.Context, events [][]byte) error
	// readAll reads every event in order and returns their number.
	readAll(ctx context.Context) (int, error)
	// count and filter run SQL over all events; they return false if the database has no SQL.
	count(ctx context.Context) (bool, error)
	filter(ctx context.Context) (bool, error)
	stop()
}

var peers = map[string]struct {
	title string
	make  func() peer
}{
	"postgres": {"PostgreSQL", func() peer { return &postgres{} }},
	"nats":     {"NATS JetStream", func() peer { return &jetstreamPeer{} }},
	"etcd":     {"etcd", func() peer { return &etcdPeer{} }},
}

type settings struct {
	folder  string
	events  int
	seconds float64
	members int
}

func freePorts(count int) ([]int, error) {
	ports := make([]int, count)
	for i := range ports {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer listener.Close()
		ports[i] = listener.Addr().(*net.TCPAddr).Port
	}
	return ports, nil
}

// server is the processes of a peer.
type server struct {
	commands []*exec.Cmd
}

func (s *server) run(folder string, attributes *syscall.SysProcAttr, program string, arguments ...string) error {
	log, err := os.Create(filepath.Join(folder, "..", fmt.Sprintf("%s-%d.log", filepath.Base(program), len(s.commands))))
	if err != nil {
		return err
	}
	command := exec.Command(program, arguments...)
	command.Stdout, command.Stderr, command.SysProcAttr = log, log, attributes
	if err := command.Start(); err != nil {
		return err
	}
	s.commands = append(s.commands, command)
	return nil
}

func (s *server) end() {
	// The last member of a cluster would wait for the others.
	signal := syscall.SIGINT
	if len(s.commands) > 1 {
		signal = syscall.SIGKILL
	}
	for _, command := range s.commands {
		_ = command.Process.Signal(signal)
		_ = command.Wait()
	}
}

// eventually retries until the call succeeds, because servers need a moment to start.
func eventually(ctx context.Context, try func() error) error {
	deadline := time.Now().Add(30 * time.Second)
	for {
		err := try()
		if err == nil || time.Now().After(deadline) || ctx.Err() != nil {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// latency makes calls one after the other for a while and returns two percentiles in microseconds.
func latency(s settings, call func() error) (p50, p99 float64, err error) {
	// Writes dirty pages to disk, so that earlier work does not disturb the measurement.
	syscall.Sync()
	for range 50 {
		if err := call(); err != nil {
			return 0, 0, err
		}
	}
	var all []float64
	for end := time.Now().Add(duration(s)); time.Now().Before(end); {
		start := time.Now()
		if err := call(); err != nil {
			return 0, 0, err
		}
		all = append(all, float64(time.Since(start).Nanoseconds())/1e3)
	}
	sort.Float64s(all)
	return all[len(all)/2], all[len(all)*99/100], nil
}

// rate keeps calls in flight for a while and returns the durable events per second.
func rate(s settings, inFlight, events int, call func() error) (float64, error) {
	var done atomic.Int64
	var failure atomic.Value
	var wait sync.WaitGroup
	start := time.Now()
	for range inFlight {
		wait.Add(1)
		go func() {
			defer wait.Done()
			for time.Since(start) < duration(s) {
				if err := call(); err != nil {
					failure.Store(err)
					return
				}
				done.Add(int64(events))
			}
		}()
	}
	wait.Wait()
	if err, failed := failure.Load().(error); failed {
		return 0, err
	}
	return float64(done.Load()) / time.Since(start).Seconds(), nil
}

func duration(s settings) time.Duration {
	return time.Duration(s.seconds * float64(time.Second))
}

func measure(ctx context.Context, title string, p peer, s settings) error {
	report := func(work string, figure float64) { fmt.Printf("%s\t%s\t%g\n", title, work, figure) }
	event := []byte(strings.Repeat("x", eventBytes))
	one := func() error { return p.appendOne(ctx, event) }
	p50, p99, err := latency(s, one)
	if err != nil {
		return err
	}
	report("one append at a time, p50", p50)
	report("one append at a time, p99", p99)
	many, err := rate(s, 64, 1, one)
	if err != nil {
		return err
	}
	report("64 appends in flight", many)
	events := make([][]byte, batch)
	for i := range events {
		events[i] = event
	}
	batches, err := rate(s, 16, batch, func() error { return p.appendBatch(ctx, events) })
	if err != nil {
		return err
	}
	report("16 batches of 1,000 in flight", batches)
	if s.members > 1 {
		return nil
	}
	return readBack(ctx, p, s, events, report)
}

// readBack measures reads and queries over at least s.events events.
func readBack(ctx context.Context, p peer, s settings, events [][]byte, report func(string, float64)) error {
	stored, err := p.readAll(ctx)
	if err != nil {
		return err
	}
	for ; stored < s.events; stored += batch {
		if err := p.appendBatch(ctx, events); err != nil {
			return err
		}
	}
	start := time.Now()
	read, err := p.readAll(ctx)
	if err != nil {
		return err
	}
	report("sequential read", float64(read)/time.Since(start).Seconds())
	works := []struct {
		name string
		run  func(context.Context) (bool, error)
	}{{"SQL count", p.count}, {"SQL over the last 10 % by time", p.filter}}
	for _, work := range works {
		start := time.Now()
		can, err := work.run(ctx)
		if err != nil {
			return err
		}
		if can {
			report(work.name, float64(read)/time.Since(start).Seconds())
		}
	}
	return nil
}

// startPeer starts a peer in an empty folder.
func startPeer(ctx context.Context, name string, s settings) (peer, error) {
	chosen, known := peers[name]
	if !known {
		return nil, fmt.Errorf("unknown peer %q", name)
	}
	folder := filepath.Join(s.folder, name)
	if err := os.RemoveAll(folder); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return nil, err
	}
	ports, err := freePorts(2 * s.members)
	if err != nil {
		return nil, err
	}
	p := chosen.make()
	if err := p.start(ctx, folder, ports[:s.members], ports[s.members:]); err != nil {
		p.stop()
		return nil, err
	}
	return p, nil
}

func runPeer(ctx context.Context, name string, s settings) error {
	p, err := startPeer(ctx, name, s)
	if err != nil {
		return err
	}
	defer p.stop()
	return measure(ctx, peers[name].title, p, s)
}

func main() {
	folder := flag.String("folder", "", "an empty folder on the disk to measure")
	names := flag.String("peers", "postgres,nats,etcd", "the databases to measure, separated by commas")
	events := flag.Int("events", 300_000, "the number of events to read")
	seconds := flag.Float64("seconds", 3, "the seconds that each write measurement takes")
	served := flag.String("serve", "", "the database to start, measured by lines of standard input")
	members := flag.Int("members", 1, "the members of NATS JetStream and etcd; of several, only writes are measured")
	flag.Parse()
	s := settings{folder: *folder, events: *events, seconds: *seconds, members: *members}
	if *served != "" {
		if err := serve(context.Background(), *served, s); err != nil {
			fmt.Fprintf(os.Stderr, "error: %s: %v\n", *served, err)
			os.Exit(1)
		}
		return
	}
	for name := range strings.SplitSeq(*names, ",") {
		if err := runPeer(context.Background(), name, s); err != nil {
			fmt.Fprintf(os.Stderr, "error: %s: %v\n", name, err)
			os.Exit(1)
		}
	}
}
