// Package cluster tests Starling on a real Kubernetes cluster with nodes that run pods. It uses the released chart and image. The
// package has only tests.
package cluster
