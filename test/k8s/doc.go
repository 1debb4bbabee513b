// Package k8s tests the Helm chart: rendered (make suite NAME=chart), and on a real Kubernetes under load (make k8s-test).
//
// The scripts in cluster start Kubernetes with three nodes on one machine, without Docker and without a way out. Each node
// has 12 local volumes, DNS keeps answers for 30 s, and nothing can be pulled. All nodes share the cores and the disk of
// the machine, so the tests judge behaviour and not speed. To work with such a cluster by hand:
//
//	make k8s-install
//	export K8S_HOME=/var/tmp/rmq-k8s PATH=/var/tmp/rmq-k8s/state/bin:$PATH
//	test/k8s/cluster/up.sh dist/rmq-*-image.tar
//	kubectl get nodes
//	on outside COMMAND            # a host outside the cluster; the nodes are 10.250.0.11 to .13
//	test/k8s/cluster/down.sh
package k8s
