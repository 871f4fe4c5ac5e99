// Package operations checks the outcome of calls against the truth, during ordinary operation.
//
// Its tests deploy, scale, stop and restart instances at random, for each kind of discovery source, while one node
// makes calls. Package world records what is true meanwhile, and they compare that with the results.
//
// Package explore judges overlapping events. Here they come one after another, so the rules can demand more: no
// needless wait, failure or recovery. They also judge rolling calls, calls to a workload, and abcasts to a method. A
// situation that needs none of this belongs in the lines of that package.
//
// Further tests run services with the recipes of the manual on models of the platforms that list their tasks in DNS.
// They check the join and the majority, too.
//
// A third kind runs a shop with caches, a reload and two gateways, with and without `repeat`. It judges by the
// content of the caches. The same shop runs with handlers, whose workers invalidate each other's caches by multicall or
// abcast. With 30 and 100 nodes that all call, it also counts writes and bytes.
//
// A fourth kind deploys applications that use the socket, and that start and exit slowly. Each of their
// multicalls and confirmed abcasts with `require: serving` must run once on each instance that served throughout, and
// succeed. The abcasts must keep their order. The same applications have slow handlers, and call while their own
// sidecar or all sidecars restart.
//
// A fifth kind sets `application.port`, and has no stop hooks. Its applications need ten seconds to start, and open
// their port before or after they register. They are deployed, restart and crash, and their sidecars restart. The calls
// must meet the rules of the fourth kind, and the port must never excuse an instance on which it was open throughout.
//
// The rules in rules_test.go and service_rules_test.go know only the documentation. They use nothing of package
// instances.
//
// This package is not public API, and can change in any release.
package operations
