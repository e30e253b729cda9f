package e2e

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// kubelet stands in for the kubelet, the scheduler, DNS and kube-proxy. It runs the pods that the real controllers
// create, and reports their readiness, so Kubernetes decides the order of a rollout.
// It works only while the test waits in until, on the test's goroutine.
type kubelet struct {
	t         *testing.T
	api       *controlPlane
	site      *site
	images    map[string]string // The binary of each image.
	claims    string            // Has a directory for each PersistentVolumeClaim.
	pods      map[string]*kubePod
	freeSlots []int // Of the site. The oldest is used first, so a replaced pod gets a new address.
	prober    *http.Client
	endpoints atomic.Pointer[[]string] // The ready pods of the Service "herringbone".
}

// kubeService is the address of the Service "herringbone".
const kubeService = outside + ":9201"

func newKubelet(t *testing.T, images map[string]string) *kubelet {
	t.Helper()
	const slots = 16
	k := &kubelet{t: t, api: startControlPlane(t), site: newSite(t, slots), images: images, claims: t.TempDir(), pods: map[string]*kubePod{}}
	k.prober = &http.Client{Timeout: 3 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	for slot := range slots {
		k.freeSlots = append(k.freeSlots, slot)
	}
	k.endpoints.Store(new([]string))
	listener, err := net.Listen("tcp", kubeService)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go k.balance(listener)
	return k
}

func (k *kubelet) balance(listener net.Listener) {
	for i := 0; ; i++ {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		if endpoints := *k.endpoints.Load(); len(endpoints) > 0 {
			go pass(conn, endpoints[i%len(endpoints)])
		} else {
			_ = conn.Close()
		}
	}
}

// until runs the pods until a condition holds.
func (k *kubelet) until(what string, condition func() error) {
	k.t.Helper()
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	await(k.t, what, 10*time.Minute, func() error {
		<-tick.C
		k.sync()
		return condition()
	})
}

func (k *kubelet) sync() {
	var list corev1.PodList
	k.api.read(kubeCore+"/pods", &list)
	for _, stored := range list.Items {
		if stored.Spec.NodeName == "" { // The API server keeps a bound pod until its kubelet has stopped it.
			k.api.request(http.MethodPost, kubeCore+"/pods/"+stored.Name+"/binding", "application/yaml", "{metadata: {name: "+stored.Name+"}, target: {name: machine}}")
			continue
		}
		if k.pods[stored.Name] == nil {
			slot := k.freeSlots[0]
			k.freeSlots = k.freeSlots[1:]
			k.pods[stored.Name] = &kubePod{kubelet: k, slot: slot, ip: k.site.address(slot), dir: k.t.TempDir()}
		}
		k.pods[stored.Name].Pod = stored
	}
	hosts := k.hosts()
	for _, p := range k.pods {
		replaceFile(k.t, p.dir+"/root/etc/hosts", hosts)
		switch {
		case p.DeletionTimestamp != nil:
			k.terminate(p)
		case p.updateVolumes():
			k.runContainers(p)
			k.probe(p)
		}
	}
	var service corev1.Service
	var endpoints []string
	if k.api.read(kubeCore+"/services/herringbone", &service) {
		for _, p := range k.pods {
			if p.ready && selects(&service, &corev1.PodTemplateSpec{ObjectMeta: p.ObjectMeta, Spec: p.Spec}) {
				endpoints = append(endpoints, p.ip+":9201")
			}
		}
	}
	k.endpoints.Store(&endpoints)
}

func (k *kubelet) hosts() string {
	hosts := "127.0.0.1 localhost\n"
	for _, name := range slices.Sorted(maps.Keys(k.pods)) {
		if p := k.pods[name]; p.Spec.Subdomain != "" {
			hosts += fmt.Sprintf("%s %s.%s.%s.svc.cluster.local\n", p.ip, p.Spec.Hostname, p.Spec.Subdomain, p.Namespace)
		}
	}
	return hosts
}

// runContainers starts the init containers in order, and then the main one. No container is expected to crash.
func (k *kubelet) runContainers(p *kubePod) {
	if p.process != nil {
		if !p.process.ended() {
			return
		}
		if p.process.err != nil || p.initialized() {
			k.t.Fatalf("%s exited: %v\n%s", p.process.name, p.process.err, p.process.tail(10))
		}
	}
	c := slices.Concat(p.Spec.InitContainers, p.Spec.Containers)[p.started]
	p.process = p.start(c, c.Args...)
	p.started++
}

func (k *kubelet) probe(p *kubePod) {
	if !p.initialized() {
		return
	}
	p.unready = k.httpProbe(p, p.Spec.Containers[0].ReadinessProbe)
	ready := p.unready == nil
	if ready == p.ready && p.Status.Phase == corev1.PodRunning {
		return
	}
	p.ready = ready
	status := corev1.ConditionFalse
	if ready {
		status = corev1.ConditionTrue
	}
	k.api.request(http.MethodPatch, kubeCore+"/pods/"+p.Name+"/status", "application/merge-patch+json",
		fmt.Sprintf(`{"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": %q}]}}`, status))
}

func (k *kubelet) httpProbe(p *kubePod, probe *corev1.Probe) error {
	if probe == nil {
		return nil
	}
	res, err := k.prober.Get(strings.ToLower(string(probe.HTTPGet.Scheme)) + "://" + p.ip + ":9201" + probe.HTTPGet.Path)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusOK {
		return nil
	}
	reason, err := io.ReadAll(res.Body)
	return errors.Join(fmt.Errorf("status %d: %s", res.StatusCode, reason), err)
}

// terminate advances the shutdown of a pod: its preStop delay, SIGTERM, and then its deletion.
func (k *kubelet) terminate(p *kubePod) {
	p.ready = false
	deadline := p.DeletionTimestamp.Time
	stopAt := deadline.Add(-time.Duration(*p.DeletionGracePeriodSeconds) * time.Second)
	if hooks := p.Spec.Containers[0].Lifecycle; hooks != nil {
		stopAt = stopAt.Add(time.Duration(hooks.PreStop.Sleep.Seconds) * time.Second)
	}
	switch {
	case p.process == nil || p.process.ended():
		k.api.request(http.MethodDelete, kubeCore+"/pods/"+p.Name+"?gracePeriodSeconds=0", "", "")
		delete(k.pods, p.Name)
		k.freeSlots = append(k.freeSlots, p.slot)
	case time.Now().After(deadline):
		k.t.Fatalf("%s did not stop within its grace period", p.Name)
	case !p.signalled && time.Now().After(stopAt):
		p.process.signal(syscall.SIGTERM)
		p.signalled = true
	}
}

// finish runs the pods until a command has succeeded, and returns its output.
func (k *kubelet) finish(command *process) string {
	k.t.Helper()
	k.until(command.name, func() error {
		if command.ended() {
			return nil
		}
		err := errors.New(command.tail(5))
		for name, p := range k.pods {
			if p.unready != nil {
				err = errors.Join(err, fmt.Errorf("%s: %w", name, p.unready))
			}
		}
		return err
	})
	out, err := os.ReadFile(command.log)
	if err := errors.Join(command.err, err); err != nil {
		k.t.Fatalf("%s: %v\n%s", command.name, err, out)
	}
	return string(out)
}

// exec runs herringbone in the pod whose name starts with a prefix.
func (k *kubelet) exec(prefix string, args ...string) string {
	k.t.Helper()
	for name, p := range k.pods {
		if strings.HasPrefix(name, prefix) {
			return k.finish(p.start(p.Spec.Containers[0], args...))
		}
	}
	k.t.Fatalf("there is no pod %s", prefix)
	return ""
}
