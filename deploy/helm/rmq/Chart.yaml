apiVersion: v2
name: rmq
description: A message broker with the architecture and wire protocol of Apache RocketMQ
type: application
version: 0.1.0
kubeVersion: ">=1.30.0-0" # for the preStop action sleep
