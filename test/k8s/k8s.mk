# Included by the Makefile at the top. The chart, and a Kubernetes of three nodes on this machine.

# The root of that cluster is an ordinary user of the machine, who must be able to reach this directory.
export K8S_HOME ?= /var/tmp/rmq-k8s
HELM  = $(K8S_HOME)/conda/bin/helm
CHART = deploy/helm/rmq
K8S   = $(GO) test -tags k8s -count=1

.PHONY: k8s-install manifests chart-test k8s-test k8s-short

k8s-install:
	@command -v micromamba >/dev/null || { echo "make: Kubernetes and Helm come from conda-forge: install micromamba"; exit 1; }
	test/k8s/cluster/install.sh

manifests: k8s-install ## generate deploy/k8s/raft.yaml from the chart
	@set -e; text=$$($(HELM) template rmq $(CHART) --namespace default --set image.tag=latest --set nodeSecret=rmq \
		-s templates/namesrv.yaml -s templates/broker.yaml -s templates/grpc.yaml); \
	{ echo "# Two name servers and a raft group in the namespace default. It needs the Secret rmq: see docs/KUBERNETES.md."; \
	echo "# Code generated from deploy/helm/rmq by make manifests. DO NOT EDIT."; \
	echo "$$text" | sed -e '/^# Source: /d' -e '/^ *$$/d'; } > deploy/k8s/raft.yaml

chart-test: manifests ## lint the chart, and render it with good and bad values
	$(HELM) lint --strict --set image.tag=latest $(CHART)
	$(K8S) -run '^TestChart' ./test/k8s

k8s-test: k8s-install ## the chart on a real Kubernetes under load: replacement, upgrade, drain, lost volume, restore, users, TLS; needs root and cgroups v1
	$(MAKE) package OSES=linux ARCHS=$$($(GO) env GOARCH)
	$(K8S) -v -timeout 30m -run '^TestCluster$(ONLY)' ./test/k8s

k8s-short: k8s-install package-test ## the install and one replacement; what CI runs
	@if [ "$$(id -u)" = 0 ] && [ -d /sys/fs/cgroup/memory ]; then $(K8S) -short -timeout 10m -run '^TestCluster' ./test/k8s; \
	else echo "* k8s-short: NOT RUN, it needs root and cgroups of version 1 *"; fi
