// Four well-known bugs in clients of etcd, each with its fix and with a test that tells the two apart.
// The tests need oxide-etcd; src/guides/etcd-for-tests.md explains its commands.
//
// Usage: etcd-clients ADDRESS watch|retry|keep-alive|expiry faulty|correct KEY
//
// It prints "pass", or "fail" with the reason. If the test itself cannot be carried out, it panics.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const (
	attemptsMax = 3
	ttlSeconds  = 4
)

var (
	address   string
	isCorrect bool
	key       string
	client    *clientv3.Client
	ctx       context.Context
)

// waitForValue returns when the key has the wanted value. It calls onWatching once its first watch is established.
func waitForValue(wanted string, onWatching func()) error {
	revision := must(client.Get(ctx, key)).Header.Revision
	for attempt := 0; attempt < attemptsMax; attempt++ {
		for response := range client.Watch(ctx, key, clientv3.WithRev(revision+1), clientv3.WithCreatedNotify()) {
			if response.Created && attempt == 0 {
				onWatching()
			}
			for _, event := range response.Events {
				revision = event.Kv.ModRevision
				if string(event.Kv.Value) == wanted {
					return nil
				}
			}
			// The fix: the missed events are gone for good, so read the key again and watch from there.
			if isCorrect && response.CompactRevision != 0 {
				current := must(client.Get(ctx, key))
				revision = current.Header.Revision
				if readValue(current) == wanted {
					return nil
				}
			}
		}
	}
	return errors.New("the watcher keeps asking for a compacted revision")
}

func testWatch() error {
	return waitForValue("new", func() {
		do("hold watches")
		must(client.Put(ctx, key, "old"))
		must(client.Put(ctx, key, "new"))
		do("compact\ndisconnect watches\nrelease watches")
	})
}

// increment adds one to the key with a compare-and-swap, and tries again after a conflict or an error.
func increment(requestID string) error {
	receipt := key + "/done/" + requestID
	for attempt := 0; attempt < attemptsMax; attempt++ {
		// The fix: an error does not mean that nothing was written. The receipt tells whether it was.
		if isCorrect && must(client.Get(ctx, receipt)).Count > 0 {
			return nil
		}
		old := readValue(must(client.Get(ctx, key)))
		conditions := []clientv3.Cmp{clientv3.Compare(clientv3.Value(key), "=", old)}
		writes := []clientv3.Op{clientv3.OpPut(key, strconv.Itoa(must(strconv.Atoi(old))+1))}
		if isCorrect {
			conditions = append(conditions, clientv3.Compare(clientv3.CreateRevision(receipt), "=", 0))
			writes = append(writes, clientv3.OpPut(receipt, ""))
		}
		if response, err := client.Txn(ctx).If(conditions...).Then(writes...).Commit(); err == nil && response.Succeeded {
			return nil
		}
	}
	return errors.New("the increment never succeeded")
}

func testRetry() error {
	must(client.Put(ctx, key, "0"))
	do("lose response " + key)
	if err := increment("request-1"); err != nil {
		return err
	}
	if count := readValue(must(client.Get(ctx, key))); count != "1" {
		return fmt.Errorf("one increment counted %s", count)
	}
	return nil
}

// register announces a service under the key. The returned channel closes when the lease is no longer kept alive.
func register(lifetime context.Context) <-chan *clientv3.LeaseKeepAliveResponse {
	lease := must(client.Grant(ctx, ttlSeconds))
	must(client.Put(ctx, key, "up", clientv3.WithLease(lease.ID)))
	return must(client.KeepAlive(lifetime, lease.ID))
}

// startService registers a service that is meant to stay registered.
func startService() {
	lifetime, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	// The fix: keep-alive stops with its context, so that context must outlive this function.
	if isCorrect {
		lifetime = ctx
	}
	register(lifetime)
}

func testKeepAlive() error {
	startService()
	// A lease that is granted later, lasts longer and is never renewed shows when enough time has passed.
	witness := must(client.Grant(ctx, ttlSeconds+1))
	put := must(client.Put(ctx, key+"/witness", "", clientv3.WithLease(witness.ID)))
	<-client.Watch(ctx, key+"/witness", clientv3.WithRev(put.Header.Revision+1))
	return checkRegistered()
}

// superviseService returns when it has dealt with the end of a registration.
func superviseService(renewals <-chan *clientv3.LeaseKeepAliveResponse) {
	for range renewals {
	}
	// The fix: the client never replaces a lease that has expired, so the program has to.
	if isCorrect {
		register(ctx)
	}
}

func testExpiry() error {
	renewals := register(ctx)
	do("expire " + key)
	superviseService(renewals)
	return checkRegistered()
}

func checkRegistered() error {
	if must(client.Get(ctx, key)).Count == 0 {
		return errors.New("the service is no longer registered")
	}
	return nil
}

// do sends commands to oxide-etcd, one on each line.
func do(script string) {
	response := must(http.Post("http://"+address+"/do", "text/plain", strings.NewReader(script)))
	defer response.Body.Close()
	if text := must(io.ReadAll(response.Body)); response.StatusCode != http.StatusOK {
		panic(fmt.Sprintf("%q: %s", script, text))
	}
}

func readValue(response *clientv3.GetResponse) string {
	if len(response.Kvs) == 0 {
		return ""
	}
	return string(response.Kvs[0].Value)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	tests := map[string]func() error{"watch": testWatch, "retry": testRetry, "keep-alive": testKeepAlive, "expiry": testExpiry}
	address, isCorrect, key = os.Args[1], os.Args[3] == "correct", os.Args[4]
	client = must(clientv3.New(clientv3.Config{Endpoints: []string{address}}))
	var cancel context.CancelFunc
	ctx, cancel = context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	err := tests[os.Args[2]]()
	switch {
	case ctx.Err() != nil:
		panic("the test has timed out")
	case err != nil:
		fmt.Println("fail:", err)
	default:
		fmt.Println("pass")
	}
}
