package e2e

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"herringbone/internal/integrationtest"
	"herringbone/internal/packagetest"
)

// withNetwork runs the test again in a process that has a network of its own, with nothing in
// it, and returns false. There it returns true. What happens in that network ends with it.
// The child's environment also has the given variables.
func withNetwork(t *testing.T, variables ...string) bool {
	t.Helper()
	integrationtest.NeedsRoot(t, "create network namespaces")
	awaitRoomFor(t, 4) // The child process cannot count its nodes here.
	inside := packagetest.InChild(t, func(c *exec.Cmd) {
		c.Env = append(append(c.Env, variables...), adapterVariable+"="+adapterBinary)
		c.SysProcAttr.Cloneflags = syscall.CLONE_NEWNET
	})
	if inside {
		run(t, "ip", "link", "set", "lo", "up")
	}
	return inside
}

func run(t *testing.T, program string, args ...string) {
	t.Helper()
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %s: %v: %s", program, strings.Join(args, " "), err, out)
	}
}

// site is a network in which each node has an address of its own, and can be cut off from the
// others. The test is at the address outside.
type site struct {
	t       *testing.T
	holders []*process // Each keeps the network namespace of a node.
}

const outside = "10.77.0.254"

func newSite(t *testing.T, nodes int) *site {
	t.Helper()
	s := &site{t: t}
	if out, err := exec.Command("ip", "link", "add", "switch", "type", "bridge").CombinedOutput(); err != nil {
		t.Fatalf("cannot create a network bridge: %v: %s", err, out)
	}
	t.Cleanup(func() { run(t, "ip", "link", "delete", "switch") })
	run(t, "ip", "address", "add", outside+"/24", "dev", "switch")
	run(t, "ip", "link", "set", "switch", "up")
	own, err := os.Readlink("/proc/self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	for i := range nodes {
		h := start(t, "network", "unshare", "--net", "sleep", "infinity")
		await(t, "a network namespace", time.Minute, func() error {
			if ns, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", h.pid())); err != nil || ns == own {
				return fmt.Errorf("it has %s, %v", ns, err)
			}
			return nil
		})
		s.holders = append(s.holders, h)
		run(t, "ip", "link", "add", s.port(i), "type", "veth", "peer", "name", "eth0", "netns", strconv.Itoa(h.pid()))
		// The kernel removes the links of a namespace asynchronously, which may be too late for the next site.
		t.Cleanup(func() { run(t, "ip", "link", "delete", s.port(i)) })
		run(t, "ip", "link", "set", s.port(i), "master", "switch", "up")
		s.in(i, "ip", "link", "set", "lo", "up")
		s.in(i, "ip", "address", "add", s.address(i)+"/24", "dev", "eth0")
		s.in(i, "ip", "link", "set", "eth0", "up")
	}
	return s
}

func (s *site) address(node int) string { return fmt.Sprint("10.77.0.", node+1) }

// port is the other end of a node's link.
func (s *site) port(node int) string { return fmt.Sprint("port", node) }

// in runs a program in the network of a node.
func (s *site) in(node int, args ...string) {
	s.t.Helper()
	run(s.t, "nsenter", append(s.enter(node), args...)...)
}

func (s *site) enter(node int) []string {
	return []string{"--target", strconv.Itoa(s.holders[node].pid()), "--net"}
}

// unplug takes a node off the network, so that it reaches nothing, or puts it back.
func (s *site) unplug(node int, off bool) {
	s.t.Helper()
	state := "up"
	if off {
		state = "down"
	}
	run(s.t, "ip", "link", "set", s.port(node), state)
}

// block drops what a node sends to another one, or lets it through again.
func (s *site) block(from, to int, dropped bool) {
	s.t.Helper()
	what := "delete"
	if dropped {
		what = "add"
	}
	s.in(from, "ip", "route", what, "blackhole", s.address(to)+"/32")
}

// node prepares one with an address of this network.
func (s *site) node(number int, config string) *runningNode {
	s.t.Helper()
	n := newNode(s.t, config)
	address := s.address(number) + ":9201"
	for i, arg := range n.args {
		n.args[i] = strings.ReplaceAll(arg, n.address, address)
	}
	n.args = append(append(s.enter(number), n.binary), n.args...)
	n.args = append(n.args, "--web.insecure-allow-unauthenticated")
	n.binary, n.address, n.client.Timeout = "nsenter", address, 15*time.Second
	return n
}

// relay gives nodes an address for a server that listens on the loopback interface of the test.
func relay(t *testing.T, server string) string {
	t.Helper()
	l, err := net.Listen("tcp", outside+":0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go pass(c, server)
		}
	}()
	return l.Addr().String()
}

func pass(from net.Conn, server string) {
	defer from.Close()
	to, err := net.Dial("tcp", server)
	if err != nil {
		return
	}
	defer to.Close()
	go func() {
		_, _ = io.Copy(from, to)
		from.Close()
	}()
	_, _ = io.Copy(to, from)
}
