package workload

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync"
	"time"
)

// startDelayProxy starts a TCP proxy that adds a delay to each round trip to a server. Only the direction to the server is
// delayed, because timers are too coarse for two halves of a millisecond.
func startDelayProxy(server string, delay time.Duration) (address string, stop func() error, err error) {
	listener, err := listenOnNewPort()
	if err != nil {
		return "", nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { relay(ctx, client, server, delay) })
		}
	})
	return listener.Addr().String(), func() error {
		defer running.Wait()
		cancel()
		return listener.Close()
	}, nil
}

// relay connects a client to a server until either closes its connection, or ctx ends.
func relay(ctx context.Context, client net.Conn, address string, delay time.Duration) {
	defer client.Close()
	time.Sleep(delay) // The TCP handshake is a round trip too.
	server, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}
	closeBoth := func() { _, _ = client.Close(), server.Close() }
	defer context.AfterFunc(ctx, closeBoth)()
	var responses sync.WaitGroup
	responses.Go(func() {
		_, _ = io.Copy(client, server)
		closeBoth()
	})
	copyDelayed(server, client, delay)
	closeBoth()
	responses.Wait()
}

// copyDelayed keeps reading while earlier data waits, so a long message is delayed once, as in a network.
func copyDelayed(to io.Writer, from io.Reader, delay time.Duration) {
	type packet struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan packet, 256)
	go func() {
		defer close(inFlight)
		buffer := make([]byte, copyBufferSize)
		for {
			n, err := from.Read(buffer)
			if n > 0 {
				inFlight <- packet{bytes.Clone(buffer[:n]), time.Now().Add(delay)}
			}
			if err != nil {
				return
			}
		}
	}()
	for p := range inFlight {
		time.Sleep(time.Until(p.due))
		_, _ = to.Write(p.data) // If the connection is broken, the other direction ends the relay.
	}
}
