package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/synadia-io/orbit.go/jetstreamext"
)

// jetstreamPeer is NATS JetStream with one file-backed stream on every member and sync_interval always,
// so that it syncs each publish to disk before it acknowledges it.
type jetstreamPeer struct {
	server
	connection *nats.Conn
	stream     jetstream.JetStream
}

func (p *jetstreamPeer) start(ctx context.Context, folder string, ports, memberPorts []int) error {
	var routes []string
	for _, port := range memberPorts {
		routes = append(routes, fmt.Sprintf("nats://127.0.0.1:%d", port))
	}
	for i, port := range ports {
		name := strconv.Itoa(port)
		text := fmt.Sprintf("server_name: %q\nlisten: 127.0.0.1:%d\njetstream { store_dir: %q, sync_interval: always }\n",
			name, port, filepath.Join(folder, name))
		if len(ports) > 1 {
			text += fmt.Sprintf("cluster { name: peers, listen: 127.0.0.1:%d, routes: [%s] }\n",
				memberPorts[i], strings.Join(routes, ", "))
		}
		config := filepath.Join(folder, name+".conf")
		if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
			return err
		}
		if err := p.run(folder, nil, "nats-server", "-c", config); err != nil {
			return err
		}
	}
	return eventually(ctx, func() error {
		if err := p.connect(strconv.Itoa(ports[0])); err != nil {
			return err
		}
		stream, err := p.stream.CreateStream(ctx, jetstream.StreamConfig{
			Name: "EVENTS", Subjects: []string{"events"}, Storage: jetstream.FileStorage, AllowAtomicPublish: true,
			Replicas: len(ports),
		})
		if err != nil || len(ports) == 1 {
			return err
		}
		// Publishing to the stream's leader spares the way over another server.
		return p.connect(stream.CachedInfo().Cluster.Leader)
	})
}

// connect replaces the connection by one to the server on this port, which is also its name.
func (p *jetstreamPeer) connect(port string) (err error) {
	if p.connection != nil {
		p.connection.Close()
	}
	if p.connection, err = nats.Connect("nats://127.0.0.1:" + port); err != nil {
		return err
	}
	p.stream, err = jetstream.New(p.connection)
	return err
}

func (p *jetstreamPeer) appendOne(ctx context.Context, data []byte) error {
	_, err := p.stream.Publish(ctx, "events", data)
	return err
}

// appendBatch publishes an atomic batch, which the server syncs once.
func (p *jetstreamPeer) appendBatch(ctx context.Context, events [][]byte) error {
	batch, err := jetstreamext.NewBatchPublisher(p.stream)
	if err != nil {
		return err
	}
	last := len(events) - 1
	for _, data := range events[:last] {
		if err := batch.Add("events", data); err != nil {
			return err
		}
	}
	_, err = batch.Commit(ctx, "events", events[last])
	return err
}

func (p *jetstreamPeer) readAll(ctx context.Context) (int, error) {
	stream, err := p.stream.Stream(ctx, "EVENTS")
	if err != nil {
		return 0, err
	}
	stored := int(stream.CachedInfo().State.Msgs)
	consumer, err := stream.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{})
	if err != nil {
		return 0, err
	}
	messages, err := consumer.Messages(jetstream.PullMaxMessages(10_000))
	if err != nil {
		return 0, err
	}
	defer messages.Stop()
	for read := 0; read < stored; read++ {
		if _, err := messages.Next(); err != nil {
			return 0, err
		}
	}
	return stored, nil
}

func (p *jetstreamPeer) count(context.Context) (bool, error)  { return false, nil }
func (p *jetstreamPeer) filter(context.Context) (bool, error) { return false, nil }

func (p *jetstreamPeer) stop() {
	if p.connection != nil {
		p.connection.Close()
	}
	p.end()
}
