// Putter writes keys, each once and with one call, through the official client that it is built with, until its input
// ends. It prints "ok KEY" for each write that was confirmed, and "failed KEY: ERROR" for the others, which may or may
// not have taken effect. None may take effect twice: a key's version would then be above 1.
//
// One source for several versions of the client: `go build` uses the newest, `go build -modfile=client-3.5.mod` another
// one, and `go build -modfile=client-3.4.mod -tags=client34` the last version whose packages had other names.
// `go get` and `go mod tidy` ignore build tags, so move client_34.go away while you update the other versions.
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"
)

func main() {
	endpoints := flag.String("endpoints", "", "HOST:PORT of all members, by commas")
	prefix := flag.String("prefix", "", "of all keys")
	writers := flag.Int("writers", 8, "calls at a time")
	timeout := flag.Duration("timeout", time.Second, "of a call")
	flag.Parse()

	put, err := connect(strings.Split(*endpoints, ","))
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	lines := make(chan string, 1024)
	var group sync.WaitGroup
	for writer := range *writers {
		group.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				key := fmt.Sprintf("%s%d-%d", *prefix, writer, n)
				call, cancel := context.WithTimeout(context.Background(), *timeout)
				err := put(call, key, "once")
				cancel()
				if err == nil {
					lines <- "ok " + key
				} else {
					lines <- fmt.Sprintf("failed %s: %v", key, err)
				}
			}
		})
	}
	go func() {
		group.Wait()
		close(lines)
	}()
	out := bufio.NewWriter(os.Stdout)
	defer out.Flush()
	for line := range lines {
		fmt.Fprintln(out, line)
	}
}
