package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// etcdPeer is etcd, which syncs each put to disk before it answers. Keys count up.
type etcdPeer struct {
	server
	client *clientv3.Client
	next   atomic.Int64
}

func (p *etcdPeer) start(ctx context.Context, folder string, ports, memberPorts []int) error {
	var endpoints, cluster []string
	for i, port := range ports {
		endpoints = append(endpoints, fmt.Sprintf("http://127.0.0.1:%d", port))
		cluster = append(cluster, fmt.Sprintf("%d=http://127.0.0.1:%d", i, memberPorts[i]))
	}
	for i, clients := range endpoints {
		name, members, _ := strings.Cut(cluster[i], "=")
		err := p.run(folder, nil, "etcd", "--name", name, "--data-dir", filepath.Join(folder, name),
			"--listen-client-urls", clients, "--advertise-client-urls", clients, "--listen-peer-urls", members,
			"--initial-advertise-peer-urls", members, "--initial-cluster", strings.Join(cluster, ","),
			"--max-txn-ops", "1000", "--quota-backend-bytes", "8589934592", "--log-level", "error")
		if err != nil {
			return err
		}
	}
	return eventually(ctx, func() error { return p.connectToLeader(ctx, endpoints) })
}

// connectToLeader spares puts the way over a follower.
func (p *etcdPeer) connectToLeader(ctx context.Context, endpoints []string) error {
	for _, endpoint := range endpoints {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, DialTimeout: 5 * time.Second})
		if err != nil {
			return err
		}
		status, err := client.Status(ctx, endpoint)
		if err == nil && status.Leader == status.Header.MemberId {
			p.client = client
			return p.appendOne(ctx, []byte("first"))
		}
		_ = client.Close()
	}
	return errors.New("no member leads")
}

func (p *etcdPeer) key() string {
	return fmt.Sprintf("events/%016d", p.next.Add(1))
}

func (p *etcdPeer) appendOne(ctx context.Context, data []byte) error {
	_, err := p.client.Put(ctx, p.key(), string(data))
	return err
}

func (p *etcdPeer) appendBatch(ctx context.Context, events [][]byte) error {
	puts := make([]clientv3.Op, len(events))
	for i, data := range events {
		puts[i] = clientv3.OpPut(p.key(), string(data))
	}
	_, err := p.client.Txn(ctx).Then(puts...).Commit()
	return err
}

func (p *etcdPeer) readAll(ctx context.Context) (int, error) {
	count, from := 0, "events/"
	for {
		got, err := p.client.Get(ctx, from, clientv3.WithRange("events0"), clientv3.WithLimit(10_000))
		if err != nil {
			return 0, err
		}
		count += len(got.Kvs)
		if !got.More {
			return count, nil
		}
		from = string(got.Kvs[len(got.Kvs)-1].Key) + "\x00"
	}
}

func (p *etcdPeer) count(context.Context) (bool, error)  { return false, nil }
func (p *etcdPeer) filter(context.Context) (bool, error) { return false, nil }

func (p *etcdPeer) stop() {
	if p.client != nil {
		_ = p.client.Close()
	}
	p.end()
}
