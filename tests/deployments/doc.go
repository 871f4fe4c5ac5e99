// Package deployments runs the manual's web shops with real gunicorn and real sidecars, and deploys them as systemd,
// Docker Compose and Kubernetes would. The programs, configurations and commands come from the manual and from
// examples/compose. Processes on loopback addresses stand in for machines and containers, with a fake name server and a
// fake Kubernetes API.
//
// `make shop-test` tries the shop for Compose once. `make deployments` measures the calls of rolling deployments.
//
// This package is not public API, and can change in any release.
package deployments
