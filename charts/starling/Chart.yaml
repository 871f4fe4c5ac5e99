apiVersion: v2
name: starling
description: Sidecar for cluster membership, calls to all nodes and broadcasts. Contains templates for your own pods and a demo cluster.
type: application
version: 0.18.0
appVersion: 0.18.0
kubeVersion: ">=1.25.0-0"
home: https://github.com/starlingmesh/starling
sources:
  - https://github.com/starlingmesh/starling
keywords: [cluster, sidecar, membership, multicall, broadcast]
