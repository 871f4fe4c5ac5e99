// Package kube tests the kubernetes strategy with real servers: kube-apiserver, its controllers and etcd. Package build builds
// them, and package plane runs them. The tests also cause failures of these servers. The package has only tests; `make e2e` runs
// them.
package kube
