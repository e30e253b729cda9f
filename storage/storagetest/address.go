package storagetest

import (
	"fmt"
	"math/rand/v2"
	"net"
	"testing"
)

// FreeAddress returns a loopback address that is reserved until the test ends, so a server can be restarted on it.
func FreeAddress(t testing.TB) string {
	t.Helper()
	address, reservation := reserveAddress(t)
	t.Cleanup(func() { _ = reservation.Close() })
	return address
}

// reserveAddress picks a port below those that the kernel gives to outgoing connections. An abstract Unix socket
// with the port in its name keeps other tests away from it, also those of other processes.
func reserveAddress(t testing.TB) (address string, reservation net.Listener) {
	t.Helper()
	var err error
	for range 1000 {
		address = fmt.Sprintf("127.0.0.1:%d", 20000+rand.IntN(12000))
		if reservation, err = net.Listen("unix", "@herringbone-test-"+address); err != nil {
			continue
		}
		var l net.Listener
		if l, err = net.Listen("tcp", address); err == nil {
			_ = l.Close()
			return address, reservation
		}
		_ = reservation.Close()
	}
	t.Fatalf("no free port: %v", err)
	return "", nil
}
