// Two typical programs on etcd's Go client. They print what they observe, and go-client.long.test.ts injects the faults.
//
// Usage: go-client ADDRESS watch|register
//
// Any unexpected error causes a panic.
package main

import (
	"context"
	"fmt"
	"os"

	"go.etcd.io/etcd/clientv3"
)

const ttlSeconds = 4

var (
	client *clientv3.Client
	ctx    = context.Background()
)

// watchColor prints each change of the key "color", until the process is stopped.
func watchColor() {
	revision := must(client.Get(ctx, "color")).Header.Revision
	for {
		// The client resumes a watch by itself after a disconnect, but not after a compaction.
		for response := range client.Watch(ctx, "color", clientv3.WithRev(revision+1), clientv3.WithCreatedNotify()) {
			if response.CompactRevision != 0 {
				fmt.Println("compacted to", response.CompactRevision)
			} else if err := response.Err(); err != nil {
				panic(err)
			} else if response.Created {
				fmt.Println("watching")
			}
			for _, event := range response.Events {
				fmt.Println(event.Type, string(event.Kv.Value))
			}
		}

		// The missed events are gone for good, so the program reads the key again and watches from there.
		current := must(client.Get(ctx, "color"))
		revision = current.Header.Revision
		fmt.Println("read", string(current.Kvs[0].Value))
	}
}

// registerService keeps the key "service" in the store, until the process is stopped.
func registerService() {
	for {
		lease := must(client.Grant(ctx, ttlSeconds))
		must(client.Put(ctx, "service", "up", clientv3.WithLease(lease.ID)))
		renewals := must(client.KeepAlive(ctx, lease.ID))
		fmt.Println("registered")

		// The client closes the channel when the lease has ended. It never replaces a lease, so the program has to.
		for range renewals {
		}
		fmt.Println("lost")
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	programs := map[string]func(){"watch": watchColor, "register": registerService}
	client = must(clientv3.New(clientv3.Config{Endpoints: []string{os.Args[1]}}))
	programs[os.Args[2]]()
}
