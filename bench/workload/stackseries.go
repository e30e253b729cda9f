package workload

import "strings"

// This file lists the series of a cluster with kube-prometheus. A pod has one container. Recorded series have the labels that
// their rules would give them, but their values are generated like any others.

// templateList collects templates.
type templateList []seriesTemplate

// from returns a function that adds the series of a target. Its pattern is a metric name followed by labels, in which
// {a,b} stands for alternatives, as in a shell.
func (l *templateList) from(target targetKind, common string) func(pattern string, m model) {
	return func(pattern string, m model) {
		for _, text := range expandBraces(pattern) {
			metric, labels, _ := strings.Cut(text, " ")
			*l = append(*l, clusterTemplate(target, metric, common+" "+labels, m))
		}
	}
}

func expandBraces(pattern string) (all []string) {
	before, rest, found := strings.Cut(pattern, "{")
	if !found {
		return []string{pattern}
	}
	alternatives, after, _ := strings.Cut(rest, "}")
	for text := range strings.SplitSeq(alternatives, ",") {
		all = append(all, expandBraces(before+text+after)...)
	}
	return all
}

const (
	ofPod       = " namespace=$namespace pod=$pod"
	ofKubelet   = " job=kubelet instance=$kubelet node=$node"
	ofCadvisor  = ofKubelet + " metrics_path=/metrics/cadvisor"
	ofContainer = ofCadvisor + ofPod + " container=$container0 id=$id0 image=$image0 name=$name0"
	ofState     = " job=kube-state-metrics instance=100.64.3.17:8443"
	ofPodState  = ofState + ofPod + " uid=$uid"
)

// computedGauge uses all digits of a float, as the result of a rule does.
func computedGauge(mean float64) model {
	const divisor = 299_993
	return model{divisor: divisor, next: wanderingGauge(mean*divisor, 1).next}
}

func stackContainers() (l templateList) {
	add := l.from(kubelet, ofContainer)
	add("container_cpu_usage_seconds_total cpu=total", secondsCounter(0.2))
	add("container_cpu_cfs_periods_total", eventCounter(5, 1))
	add("container_cpu_cfs_throttled_periods_total", eventCounter(0.5, 0.2))
	add("container_cpu_cfs_throttled_seconds_total", secondsCounter(0.005))
	add("{,node_namespace_pod_container:}container_memory_{working_set_bytes,rss,cache}", wanderingGauge(50_000, 4096))
	add("{,node_namespace_pod_container:}container_memory_swap", oneOf(0))
	add("container_fs_{reads,writes}_total device=/dev/nvme0n1", eventCounter(2, 0.3))
	add("container_fs_{reads,writes}_bytes_total device=/dev/nvme0n1", eventCounter(10_000, 0.3))
	add("container_oom_events_total", eventCounter(0.001, 0.001))
	add = l.from(stateMetrics, ofPod+" container=$container0 node=$node")
	add("node_namespace_pod_container:container_cpu_usage_seconds_total:sum_rate5m", computedGauge(0.2))
	return l
}

func stackNetwork() (l templateList) {
	add := l.from(kubelet, ofCadvisor+ofPod+" id=$id1 image=registry.example.com/pause:3.10 name=$name1 interface=eth0")
	add("container_network_{receive,transmit}_bytes_total", eventCounter(60_000, 1))
	add("container_network_{receive,transmit}_packets_total", eventCounter(100, 1))
	add("container_network_{receive,transmit}_{packets_dropped,errors}_total", eventCounter(0.1, 0.02))
	return l
}

func stackOwners() (l templateList) {
	add := l.from(stateMetrics, ofPodState)
	add("kube_pod_info node=$node host_ip=$host_ip pod_ip=$pod_ip host_network=false priority_class=standard created_by_kind=ReplicaSet created_by_name=$replicaset", oneOf(1))
	add("kube_pod_owner owner_kind=ReplicaSet owner_name=$replicaset owner_is_controller=true", oneOf(1))
	add = l.from(stateMetrics, ofPod)
	add("namespace_workload_pod:kube_pod_owner:relabel workload=$app workload_type=deployment", oneOf(1))
	return l
}

func stackPodState() (l templateList) {
	add := l.from(stateMetrics, ofPodState)
	add("kube_pod_status_{phase phase=Running,qos_class qos_class=Burstable}", oneOf(1))
	add("kube_pod_status_{phase phase=Pending,reason reason=Evicted,scheduled condition=false}", oneOf(0))
	add = l.from(stateMetrics, ofPodState+" container=$container0")
	add("kube_pod_container_{info image=$image0,status_ready,status_running}", oneOf(1))
	add("kube_pod_container_status_{waiting,terminated}", oneOf(0))
	add("kube_pod_container_status_restarts_total", eventCounter(0.001, 0.001))
	add("{,cluster:namespace:pod_cpu:active:}kube_pod_container_resource_{requests,limits} node=$node resource=cpu unit=core", oneOf(0.25, 0.5, 1))
	add("{,cluster:namespace:pod_memory:active:}kube_pod_container_resource_{requests,limits} node=$node resource=memory unit=byte", oneOf(1<<29, 1<<30))
	return l
}

// stackCrashes returns the series that exist only for a container that has crashed.
func stackCrashes() (l templateList) {
	add := l.from(stateMetrics, ofPodState+" container=$container0")
	add("kube_pod_container_status_{last_terminated_exitcode,last_terminated_reason reason=Error,waiting_reason reason=CrashLoopBackOff}", oneOf(1))
	return l
}

func stackService() (l templateList) {
	add := l.from(kubelet, ofContainer)
	add("container_cpu_usage_seconds_total cpu=total", secondsCounter(0.2))
	add("container_memory_working_set_bytes", wanderingGauge(60_000, 4096))
	add = l.from(service, ofPod+" job=$app instance=$address")
	add("http_requests_total method={GET,POST} code=200", eventCounter(20, 1))
	add("http_requests_total method={GET,POST} code={404,500}", eventCounter(0.1, 0.2))
	return l
}

func stackDeployment() (l templateList) {
	add := l.from(stateMetrics, ofState+" namespace=$namespace")
	add("kube_deployment_labels deployment=$app", oneOf(1))
	add("kube_deployment_{spec_replicas,status_replicas_available,status_replicas_updated} deployment=$app", oneOf(podsPerApp))
	add("kube_deployment_status_replicas_unavailable deployment=$app", oneOf(0))
	add("kube_{service_info service,endpoint_info endpoint,configmap_info configmap,secret_info secret}=$app", oneOf(1))
	return l
}

func stackNamespace() (l templateList) {
	add := l.from(stateMetrics, ofState+" namespace=$namespace")
	add("kube_namespace_{labels,status_phase phase=Active}", oneOf(1))
	add("kube_namespace_created", oneOf(1.7e9))
	add("kube_{daemonset_labels daemonset,statefulset_labels statefulset,hpa_labels hpa,networkpolicy_labels networkpolicy}=$app", oneOf(1))
	add("kube_{ingress_info ingress,persistentvolumeclaim_info persistentvolumeclaim}=$app", oneOf(1))
	add("kube_resourcequota resourcequota=default type=hard resource={requests,limits}.cpu", oneOf(32, 64))
	add("kube_resourcequota resourcequota=default type=hard resource={requests,limits}.memory", oneOf(1<<35, 1<<36))
	add = l.from(stateMetrics, "namespace=$namespace")
	add("namespace_cpu:kube_pod_container_resource_{requests,limits}:sum", oneOf(10, 12, 14))
	add("namespace_memory:kube_pod_container_resource_{requests,limits}:sum", oneOf(14<<30, 16<<30))
	return append(l, stackVolume("$app")...)
}

func stackVolume(claim string) (l templateList) {
	add := l.from(kubelet, ofKubelet+" metrics_path=/metrics namespace=$namespace persistentvolumeclaim="+claim)
	add("kubelet_volume_stats_{capacity_bytes,inodes}", oneOf(1<<30))
	add("kubelet_volume_stats_{used_bytes,available_bytes,inodes_used}", wanderingGauge(50_000, 4096))
	return l
}

func stackCluster() (l templateList) {
	add := l.from(stateMetrics, "")
	add("up"+ofState, oneOf(1))
	add("cluster:node_cpu:ratio_rate5m", computedGauge(0.25))
	add(":node_memory_MemAvailable_bytes:sum", wanderingGauge(1e8, 4096))
	return l
}

func stackKubelet() (l templateList) {
	add := l.from(kubelet, ofKubelet)
	add("up metrics_path=/metrics{,/cadvisor}", oneOf(1))
	add("kubelet_running_pods metrics_path=/metrics", oneOf(podsPerNode))
	add = l.from(kubelet, ofCadvisor)
	add("machine_cpu_cores", oneOf(8))
	add("machine_memory_bytes", oneOf(1<<36))
	add = l.from(stateMetrics, ofState+" node=$node")
	add("kube_node_info internal_ip=$host_ip", oneOf(1))
	add("kube_node_status_{allocatable,capacity} resource=cpu unit=core", oneOf(8))
	add("kube_node_status_{allocatable,capacity} resource=memory unit=byte", oneOf(1<<36))
	return append(l, stackVolume("$node")...)
}

func stackNodeExporter() (l templateList) {
	const filesystem = " device=/dev/nvme0n1p1 fstype=ext4 mountpoint=/"
	add := l.from(service, "job=node-exporter instance=$node")
	add("{up,node_uname_info nodename=$node sysname=Linux}", oneOf(1))
	add("node_cpu_seconds_total cpu={0,1,2,3,4,5,6,7} mode={idle,user}", secondsCounter(0.3))
	add("node_cpu_seconds_total cpu={0,1,2,3,4,5,6,7} mode={iowait,irq,nice,softirq,steal,system}", secondsCounter(0.01))
	add("node_cpu_core_throttles_total core=0 package=0", eventCounter(0.1, 0.02))
	add("node_{context_switches,intr}_total", eventCounter(20_000, 1))
	add("node_load{1,5,15}", model{divisor: 100, next: wanderingGauge(300, 1).next})
	add("node_memory_MemTotal_bytes", oneOf(1<<36))
	add("node_memory_{MemAvailable,MemFree,Buffers,Cached}_bytes", wanderingGauge(2e6, 4096))
	add("node_memory_Swap{Free,Total}_bytes", oneOf(0))
	add("node_disk_io_now device=nvme0n1", wanderingGauge(20, 1))
	add("node_disk_{read,written}_bytes_total device=nvme0n1", eventCounter(500_000, 1))
	add("node_disk_{reads,writes}_completed_total device=nvme0n1", eventCounter(50, 1))
	add("node_filesystem_{size_bytes,files}"+filesystem, oneOf(1<<36))
	add("node_filesystem_{avail_bytes,files_free}"+filesystem, wanderingGauge(4e6, 4096))
	add("node_filesystem_{device_error,readonly}"+filesystem, oneOf(0))
	add("node_network_{receive,transmit}_bytes_total device={eth0,lo}", eventCounter(2e6, 1))
	add("node_network_{receive,transmit}_packets_total device={eth0,lo}", eventCounter(3000, 1))
	add("node_network_{receive,transmit}_{drop,errs}_total device={eth0,lo}", eventCounter(0.1, 0.02))
	add("node_netstat_Tcp_OutSegs", eventCounter(3000, 1))
	add("node_netstat_{Tcp_RetransSegs,TcpExt_TCPSynRetrans}", eventCounter(1, 1))
	add("node_{netstat_Tcp_CurrEstab,filefd_allocated,nf_conntrack_entries}", wanderingGauge(2000, 1))
	add("node_{filefd_maximum,nf_conntrack_entries_limit}", oneOf(1<<20))
	add("node_boot_time_seconds", oneOf(0))
	add("node_time_seconds", secondsCounter(1))
	add("node_timex_{estimated_error,maxerror}_seconds", computedGauge(0.01))
	return l
}
