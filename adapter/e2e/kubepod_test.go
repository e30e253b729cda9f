package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// kubePod runs the containers of a pod as processes, with the pod's user, address, hostname and mounts.
// That user cannot write to the root file system.
type kubePod struct {
	corev1.Pod
	kubelet *kubelet
	slot    int
	ip, dir string

	started   int      // The number of containers, including init containers.
	process   *process // The last one.
	ready     bool
	unready   error // The result of the last readiness probe.
	signalled bool
}

func (p *kubePod) initialized() bool { return p.started > len(p.Spec.InitContainers) }

func (p *kubePod) volumeDir(name string) string {
	for _, v := range p.Spec.Volumes {
		if v.Name == name && v.PersistentVolumeClaim != nil {
			return p.kubelet.claims + "/" + v.PersistentVolumeClaim.ClaimName
		}
	}
	return p.dir + "/volumes/" + name
}

// updateVolumes writes the current content of the ConfigMaps and Secrets. It reports whether all volumes exist.
func (p *kubePod) updateVolumes() bool {
	t, api := p.kubelet.t, p.kubelet.api
	for _, v := range p.Spec.Volumes {
		var configMap corev1.ConfigMap
		var secret corev1.Secret
		dir, found := p.volumeDir(v.Name), true
		err := os.MkdirAll(dir, 0o755)
		switch {
		case v.ConfigMap != nil:
			found = api.read(kubeCore+"/configmaps/"+v.ConfigMap.Name, &configMap)
		case v.Secret != nil:
			found = api.read(kubeCore+"/secrets/"+v.Secret.SecretName, &secret)
		case p.started > 0: // The other kinds do not change.
		case v.PersistentVolumeClaim != nil:
			found = api.read(kubeCore+"/persistentvolumeclaims/"+v.PersistentVolumeClaim.ClaimName, new(any))
			err = errors.Join(err, p.makeGroupDir(dir), p.makeGroupDir(dir+"/lost+found")) // As on a new ext4 volume.
		default:
			err = errors.Join(err, p.makeGroupDir(dir))
		}
		if err != nil {
			t.Fatal(err)
		}
		if !found {
			p.unready = fmt.Errorf("the source of the volume %s does not exist", v.Name)
			return false
		}
		for name, text := range configMap.Data {
			replaceFile(t, dir+"/"+name, text)
		}
		for name, text := range secret.Data {
			replaceFile(t, dir+"/"+name, string(text))
		}
	}
	return true
}

// makeGroupDir creates a directory that belongs to root, and is writable through fsGroup.
func (p *kubePod) makeGroupDir(dir string) error {
	return errors.Join(os.MkdirAll(dir, 0o755), os.Chown(dir, 0, int(*p.Spec.SecurityContext.FSGroup)), os.Chmod(dir, 0o775|os.ModeSetgid))
}

// environment returns the variables of the image and the container, and a replacer for references such as $(POD).
func (p *kubePod) environment(c corev1.Container) ([]string, *strings.Replacer) {
	env := []string{"PATH=/usr/bin", "HERRINGBONE_DATA_DIR=/data", "HERRINGBONE_WEB_LISTEN_ADDRESS=0.0.0.0:9201", "AWS_EC2_METADATA_DISABLED=true"}
	fields := map[string]string{"metadata.name": p.Name, "metadata.namespace": p.Namespace, "status.podIP": p.ip}
	for name, value := range p.Labels {
		fields["metadata.labels['"+name+"']"] = value
	}
	var references []string
	for _, e := range c.Env {
		var value string
		switch from := e.ValueFrom; {
		case from == nil:
			value = strings.NewReplacer(references...).Replace(e.Value)
		case from.FieldRef != nil:
			value = fields[from.FieldRef.FieldPath]
		default:
			value = p.kubelet.api.secret(*from.SecretKeyRef)
		}
		env = append(env, e.Name+"="+value)
		references = append(references, "$("+e.Name+")", value)
	}
	return env, strings.NewReplacer(references...)
}

// start runs the image's entry point in a container. The mounts exist only in the namespace of that process.
func (p *kubePod) start(c corev1.Container, args ...string) *process {
	t, root := p.kubelet.t, p.dir+"/root"
	binary, known := p.kubelet.images[c.Image]
	if !known {
		t.Fatalf("%s has the unknown image %s", p.Name, c.Image)
	}
	replaceFile(t, root+"/usr/bin/herringbone", "")
	script := fmt.Sprintf("hostname %s\nmount --bind -r %q %q\n", cmp.Or(p.Spec.Hostname, p.Name), binary, root+"/usr/bin/herringbone")
	for _, libraries := range []string{"/lib", "/lib64"} {
		script += fmt.Sprintf("[ ! -e %[1]s ] || mount --mkdir --bind -r %[1]s %[2]q\n", libraries, root+libraries)
	}
	for _, m := range c.VolumeMounts {
		script += fmt.Sprintf("mount --mkdir --bind %q %q\n", p.volumeDir(m.Name), root+m.MountPath)
	}
	env, references := p.environment(c)
	command := []string{"herringbone"}
	for _, arg := range args {
		command = append(command, references.Replace(arg))
	}
	user := fmt.Sprintf("%d:%d", *p.Spec.SecurityContext.RunAsUser, *p.Spec.SecurityContext.FSGroup)
	program, line := system{t, root}.command(user, env, command...)
	setUp := []string{"unshare", "--mount", "--uts", "sh", "-ec", script + `exec "$@"`, "sh", program}
	return start(t, p.Name+"-"+c.Name, "nsenter", slices.Concat(p.kubelet.site.enter(p.slot), setUp, line)...)
}
