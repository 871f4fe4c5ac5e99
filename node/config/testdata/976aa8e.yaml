# Every key of Starling's configuration with its default. Written by `make generate` from the types in
# internal/config; `starling config explain KEY` prints the same. What has no default must be given:
# cluster, and security.key or certificates. Anything you leave out keeps its default.
#
# Durations are written 500ms, 10s, 2m; sizes 64KiB, 4MiB. ${NAME} and ${NAME:-default} take a value
# from the environment; a secret may also be file:/path. An unknown key is an error.

# The cluster's name; mandatory, without a default. Two sidecars talk only if theirs are equal: it is
# what keeps another product's cluster out when it comes to bear an address that was ours. E.g.
# shop-production
cluster: ""

# This node's name, unique in the cluster and the same after a restart. Empty means the host name.
# E.g. cart-0
name: ""

# Where it runs, e.g. an availability zone: calls can select by it. May be empty. E.g. eu-1a
zone: ""

# What calls can select members by, beside zone, group and method. At most 64. E.g. {role: cart}
tags: {}

# Where other sidecars reach this one: one TCP port. Port 0 lets the kernel choose.
listen: :7827

# The host:port given to others. Empty means the listen address, or the machine's outgoing address if
# that names none. Set it behind NAT or a load balancer. E.g. 10.1.2.3:7827
advertise: ""

# How many processor cores the sidecar uses at once at most (Go's GOMAXPROCS, which counts for more if
# it is in the environment). One suffices: with more, each message wakes more threads, on cores that
# the application would have. Give it two or more if it carries hundreds of megabytes a second. 0: as
# many as there are. (0 to 1024)
cores: 1

# Who may join.
security:
  # The pre-shared key, from `starling keygen`: at least 128 random bits. Whoever has it is a member,
  # under any name. Write ${STARLING_KEY} or file:/run/secrets/starling rather than the key itself.
  # E.g. ${STARLING_KEY}
  key: ""
  # A second key that is accepted as well, while keys change: first give all members the new key here,
  # then let the two change places, then take the old one away.
  accept_key: ""
  # Certificate, key and authority in PEM files, in place of a pre-shared key. They are read again
  # when they change. E.g. /etc/starling/tls.crt
  certificate_file: ""
  # The certificate's private key. E.g. /etc/starling/tls.key
  key_file: ""
  # The authorities that members' certificates must come from. E.g. /etc/starling/ca.crt
  authority_file: ""
  # shared: all members may have the same certificate, and a node's name is its own claim. per_node:
  # the name is the certificate's only DNS name, and nobody else can bear it. (one of shared,
  # per_node)
  identity: shared
  # No encryption and no proof of membership. Refused unless listen is a loopback address.
  insecure: false

# Where other sidecars might be.
discovery:
  # Any number, also several of one kind. They are merged.
  sources: []
  #
  #   # Static is a list of addresses. Names in it are looked up again and again; nothing written
  #   # down is ever withdrawn.
  #   - kind: static
  #     # What logs and metrics call it. Empty means the kind; two sources of one kind need names.
  #     # E.g. seeds
  #     name: ""
  #     # When an address that the source no longer lists is forgotten. two-signal: when the overlay
  #     # does not see it either; source: once the grace is over; never: not at all. (one of
  #     # two-signal, source, never)
  #     removal: two-signal
  #     # host:port of one or more sidecars. Not all are needed: three that are usually there
  #     # suffice. E.g. [cart-0.example:7827, cart-1.example:7827]
  #     contacts: []
  #     # How often names are looked up. Longer: a contact that moved is missed; shorter: load on
  #     # the resolver. (1s to 1h)
  #     refresh: 30s
  #     # How long an address is kept that a name no longer has. (1s to 168h)
  #     keep: 1h0m0s
  #
  #   # DNS asks name servers for A, AAAA or SRV records. A failure or a truncated answer withdraws
  #   # nobody.
  #   - kind: dns
  #     # What logs and metrics call it. Empty means the kind; two sources of one kind need names.
  #     # E.g. seeds
  #     name: ""
  #     # When an address that the source no longer lists is forgotten. two-signal: when the overlay
  #     # does not see it either; source: once the grace is over; never: not at all. (one of
  #     # two-signal, source, never)
  #     removal: two-signal
  #     # The names to ask for. One that ends in a dot is not searched for. E.g.
  #     # [cart.shop.svc.cluster.local]
  #     names: []
  #     # auto asks for SRV when a name begins with an underscore, else for A and AAAA. (one of
  #     # auto, a, aaaa, srv)
  #     type: auto
  #     # The port of the sidecars behind A and AAAA records; SRV records have their own. (1 to
  #     # 65535)
  #     port: 7827
  #     # Servers to ask, ip or ip:port, in this order. Empty means those of resolv_conf. E.g.
  #     # [10.96.0.10]
  #     nameservers: []
  #     # Read again before each round.
  #     resolv_conf: /etc/resolv.conf
  #     # Domains to try names in. Empty means those of resolv_conf. E.g. [shop.svc.cluster.local]
  #     search: []
  #     # A name with fewer dots is tried in the search domains first. -1 means what resolv_conf
  #     # says. (-1 to 15)
  #     ndots: -1
  #     # How to ask. A udp answer that was cut short is asked for again by tcp. (one of udp, tcp,
  #     # tls)
  #     transport: udp
  #     # With tls: the name the servers' certificates must have. Empty means the server's address.
  #     # E.g. dns.example
  #     tls_name: ""
  #     # With tls: a PEM file with the authorities that may have signed those certificates. Empty
  #     # means the system's. E.g. /etc/ssl/dns-ca.pem
  #     tls_ca: ""
  #     # Wait for one answer of one server. (50ms to 30s)
  #     timeout: 2s
  #     # How often all servers are tried. (1 to 10)
  #     attempts: 2
  #     # How many bytes over udp are offered to be taken; 1232 fits a packet that no IPv6 link
  #     # breaks up, 0 offers nothing. (0 to 4096)
  #     edns_size: 1232
  #     # Ask every server and take all answers together, for servers that know different halves.
  #     all_servers: false
  #     # Ask at most so often, however short the records' TTL. (10ms to 1h)
  #     min_refresh: 2s
  #     # And at least so often, however long. (10ms to 1h)
  #     max_refresh: 30s
  #     # Which addresses are taken; auto takes both, IPv4 first. (one of auto, ipv4, ipv6)
  #     family: auto
  #     # Whether an answer shows only some of the nodes at a time. auto watches whether answers
  #     # vary as samples do. (one of auto, always, never)
  #     sampling: auto
  #     # How long a node is offered that samples, or answers that were cut short, no longer show.
  #     # Too short: with many nodes and small samples, living ones expire. (1s to 168h)
  #     keep: 15m0s
  #
  #   # File reads addresses from a file: a plain list, or Prometheus' file_sd in JSON or YAML. One
  #   # that cannot be read changes nothing.
  #   - kind: file
  #     # What logs and metrics call it. Empty means the kind; two sources of one kind need names.
  #     # E.g. seeds
  #     name: ""
  #     # When an address that the source no longer lists is forgotten. two-signal: when the overlay
  #     # does not see it either; source: once the grace is over; never: not at all. (one of
  #     # two-signal, source, never)
  #     removal: two-signal
  #     # The file. A renamed or swapped one is noticed. E.g. /etc/starling/contacts
  #     path: ""
  #     # auto goes by the name: .json, .yaml, .yml, else a list of addresses between blanks or line
  #     # ends. (one of auto, json, yaml, list)
  #     format: auto
  #     # Of addresses that the file gives no port. (1 to 65535)
  #     port: 7827
  #     # How often to read it. (100ms to 1h)
  #     refresh: 5s
  #     # Whether the file lists everybody, so that who is taken out of it is withdrawn.
  #     complete: true
  #
  #   # HTTPSource asks a web server for addresses: Prometheus' http_sd, or a plain list. An answer
  #   # that is not exactly a list changes nothing.
  #   - kind: http
  #     # What logs and metrics call it. Empty means the kind; two sources of one kind need names.
  #     # E.g. seeds
  #     name: ""
  #     # When an address that the source no longer lists is forgotten. two-signal: when the overlay
  #     # does not see it either; source: once the grace is over; never: not at all. (one of
  #     # two-signal, source, never)
  #     removal: two-signal
  #     # Where to ask. Redirects within this scheme, host and port are followed, others are errors.
  #     # E.g. https://registry.example/v1/cart
  #     url: ""
  #     # auto goes by the answer's Content-Type: application/json, application/yaml, or text/plain
  #     # for a list of addresses. (one of auto, json, yaml, list)
  #     format: auto
  #     # Of addresses that the answer gives no port. (1 to 65535)
  #     port: 7827
  #     # How often to ask. The last ETag is sent along, so that no news costs no body. (1s to 1h)
  #     refresh: 30s
  #     # Wait for one answer, to its last byte. (100ms to 1m)
  #     timeout: 5s
  #     # Whether the answer lists everybody, so that who is no longer in it is withdrawn.
  #     complete: true
  #     # File with a bearer token. Like all files here it is read again before each request. E.g.
  #     # /run/secrets/registry-token
  #     token_file: ""
  #     # For basic authentication. E.g. starling
  #     username: ""
  #     # File with the password of username. E.g. /run/secrets/registry-password
  #     password_file: ""
  #     # Headers to send. They are not shown anywhere; take secret ones from the environment. E.g.
  #     # {X-Api-Key: '${REGISTRY_KEY}'}
  #     headers: {}
  #     # PEM file with the authorities that may have signed the server's certificate. Empty means
  #     # the system's. E.g. /etc/ssl/registry-ca.pem
  #     ca_file: ""
  #     # The name that the server's certificate must have. Empty means the host of url. E.g.
  #     # registry.example
  #     server_name: ""
  #     # Our own certificate, if the server wants one. E.g. /etc/starling/registry.crt
  #     certificate_file: ""
  #     # Its private key. E.g. /etc/starling/registry.key
  #     key_file: ""
  #
  #   # Exec runs a program that prints addresses, e.g. a cloud's command line: HashiCorp's
  #   # go-netaddrs contract, or Prometheus' target groups. A run that fails changes nothing.
  #   - kind: exec
  #     # What logs and metrics call it. Empty means the kind; two sources of one kind need names.
  #     # E.g. seeds
  #     name: ""
  #     # When an address that the source no longer lists is forgotten. two-signal: when the overlay
  #     # does not see it either; source: once the grace is over; never: not at all. (one of
  #     # two-signal, source, never)
  #     removal: two-signal
  #     # The program and its words. No shell reads it; for one write [sh, -c, "..."]. E.g.
  #     # [/usr/local/bin/peers, --tag, cart]
  #     command: []
  #     # Variables that the program finds beside PATH, HOME, TMPDIR, LANG and TZ; nothing else of
  #     # the sidecar's own is handed on. They are not shown anywhere. E.g. {AWS_REGION: eu-west-1}
  #     environment: {}
  #     # auto takes what begins like JSON for it, else for a list of addresses between blanks or
  #     # line ends. (one of auto, json, yaml, list)
  #     format: auto
  #     # Of addresses that are printed without one. (1 to 65535)
  #     port: 7827
  #     # How often it is run. (1s to 1h)
  #     refresh: 30s
  #     # After so long the program is killed, with all that it started. (100ms to 5m)
  #     timeout: 10s
  #     # Whether the output lists everybody, so that who is no longer in it is withdrawn.
  #     complete: true
  #
  #   # Kubernetes watches a Service's endpoint slices, or pods. It needs a Role with get, list and
  #   # watch, see docs/strategies/kubernetes.md. A watch that fails withdraws nobody.
  #   - kind: kubernetes
  #     # What logs and metrics call it. Empty means the kind; two sources of one kind need names.
  #     # E.g. seeds
  #     name: ""
  #     # When an address that the source no longer lists is forgotten. two-signal: when the overlay
  #     # does not see it either; source: once the grace is over; never: not at all. (one of
  #     # two-signal, source, never)
  #     removal: two-signal
  #     # What to watch. Slices are small, and of a Service; pods are chosen by labels, and know
  #     # their revision. (one of endpointslices, pods)
  #     resource: endpointslices
  #     # Endpoint slices: the Services whose pods run a sidecar. E.g. [cart]
  #     services: []
  #     # Where to look. Empty means this pod's own namespace; ["*"] means all, and needs a
  #     # ClusterRole. E.g. [shop, checkout]
  #     namespaces: []
  #     # Which of the objects, in the API server's syntax and by its work. E.g.
  #     # app=cart,tier!=batch
  #     label_selector: ""
  #     # And by their fields. E.g. spec.nodeName!=edge-1
  #     field_selector: ""
  #     # The sidecars' port: its number, or its name in the Service or in the pods' containers.
  #     # E.g. starling
  #     port: "7827"
  #     # Which addresses are taken; auto takes both, those first that this machine has; dual takes
  #     # both, IPv4 first. (one of auto, ipv4, ipv6, dual)
  #     family: auto
  #     # Who is offered beside the ready. Sidecars that wait for each other to become ready need
  #     # not_ready.
  #     include: {not_ready: true, terminating: false}
  #     # How addresses are written: by IP, by the name that a headless Service gives a
  #     # StatefulSet's pod, or as 10-0-0-1.shop.pod.cluster.local. (one of pod_ip, hostname,
  #     # pod_dns)
  #     address: pod_ip
  #     # What those names end in. auto reads it from /etc/resolv.conf. E.g. cluster.local
  #     cluster_domain: auto
  #     # revision offers only pods of this pod's own rollout; it needs resource: pods. (one of
  #     # none, revision)
  #     group_by: none
  #     # How many sidecars watch the API server, and tell the rest. auto: all of up to 64, above
  #     # that 8. E.g. 16
  #     watchers: auto
  #     # For a process outside of the cluster. Empty means the pod's ServiceAccount. E.g.
  #     # /etc/starling/kubeconfig
  #     kubeconfig: ""
  #     # Which of the kubeconfig's contexts. Empty means the current one. E.g. production
  #     context: ""
  #     # The folder with token, ca.crt and namespace. The token is read again and again.
  #     service_account: /var/run/secrets/kubernetes.io/serviceaccount
  #     # Requests a second to the API server. (1 to 1000)
  #     qps: 5
  #     # And at once. (1 to 1000)
  #     burst: 10
  #     # How often the whole picture is told again; 0 means never. It costs the API server nothing.
  #     # (0s to 24h)
  #     resync: 10m0s
  #
  #   # Gossip finds sidecars by the gossip of HashiCorp's serf: everybody tells everybody who is
  #   # there. Who leaves is withdrawn, who only fails is not. Needs one port, TCP and UDP, beside
  #   # `listen`.
  #   - kind: gossip
  #     # What logs and metrics call it. Empty means the kind; two sources of one kind need names.
  #     # E.g. seeds
  #     name: ""
  #     # When an address that the source no longer lists is forgotten. two-signal: when the overlay
  #     # does not see it either; source: once the grace is over; never: not at all. (one of
  #     # two-signal, source, never)
  #     removal: two-signal
  #     # host:port of some who gossip: their bind port, not listen. Not all are needed. Empty means
  #     # to wait to be joined. E.g. [cart-0.example:7946, cart-1.example:7946]
  #     join: []
  #     # Where to listen, TCP and UDP. Without an address: on all, of both families.
  #     bind: :7946
  #     # The ip:port that others gossip to. Empty means the host of this sidecar's own advertise,
  #     # and bind's port. E.g. 10.1.2.3:7946
  #     advertise: ""
  #     # How soon failures are noticed, and how much is sent for it: lan within seconds; wan
  #     # slower, for links of 100 ms and more; local for one machine. (one of lan, wan, local)
  #     profile: lan
  #     # auto encrypts with the keys of keyring_file, else with one made of security.key; off
  #     # encrypts nothing, and anybody can add addresses. (one of auto, off)
  #     encryption: auto
  #     # Keys of 32 bytes in base64, one a line, the sealing one first, all open; read again every
  #     # 5 s. Empty means a key made of security.key. Needed with certificates. E.g.
  #     # /etc/starling/gossip.keys
  #     keyring_file: ""
  #     # auto marks what is sent with the cluster's name, and hears nothing else; none gossips
  #     # together with other users of serf, such as its agent, and skips them. (one of auto, none)
  #     label: auto
  #     # File that remembers up to 256 who gossip, for a restart when nobody of join is there any
  #     # more. Empty means none. E.g. /var/lib/starling/gossip
  #     snapshot_file: ""
  #     # How often those of join are tried again who are not known to live. Longer: the halves of a
  #     # partition find each other later; shorter: more in vain. (1s to 1h)
  #     rejoin_every: 30s
  #     # converged leaves the gossip once nothing has changed for converged_for, for clusters too
  #     # large for it. Those listed in join stay, for newcomers to ask. (one of never, converged)
  #     leave_after: never
  #     # How long that is. (1s to 1h)
  #     converged_for: 30s
  #     # How long one who failed, and did not leave, is offered and tried. Longer: the dead are
  #     # dialled for longer; shorter: a partition that lasts longer is not mended from here. (1m to
  #     # 168h)
  #     forget_after: 24h0m0s
  #
  #   # Announce finds the sidecars of the same network segment without any contact: each says where
  #   # it is, encrypted, by UDP multicast or broadcast, and all together at most 50 packets a
  #   # second. Clocks may differ by five minutes.
  #   - kind: announce
  #     # What logs and metrics call it. Empty means the kind; two sources of one kind need names.
  #     # E.g. seeds
  #     name: ""
  #     # When an address that the source no longer lists is forgotten. two-signal: when the overlay
  #     # does not see it either; source: once the grace is over; never: not at all. (one of
  #     # two-signal, source, never)
  #     removal: two-signal
  #     # multicast, or broadcast where switches or clouds do not carry that. (one of multicast,
  #     # broadcast)
  #     mode: multicast
  #     # Names of network interfaces. Empty means all that are up and can, but loopback; they are
  #     # looked at again and again. E.g. [eth1]
  #     interfaces: []
  #     # Which families to announce by; auto means both. (one of auto, ipv4, ipv6)
  #     family: auto
  #     # The UDP port, the same for all. (1 to 65535)
  #     port: 7827
  #     # The IPv4 group of multicast.
  #     group4: 239.255.78.27
  #     # The IPv6 group of multicast.
  #     group6: ff02::7827
  #     # Segments that multicast reaches; more than 1 needs multicast routing. (1 to 32)
  #     hops: 1
  #     # How often each announces itself while there are few. With more than 125 (62 with both
  #     # families) less often, so that the segment sees no more packets. Who was not heard for
  #     # three intervals is withdrawn. (1s to 1m)
  #     every: 5s
  #     # Keys of 32 bytes in base64, one a line, the sealing one first, all open; read again every
  #     # 5 s. Empty means a key made of security.key. Needed with certificates. E.g.
  #     # /etc/starling/announce.keys
  #     keyring_file: ""
  # How long a source must have withdrawn an address before that counts, and over which a suspicious
  # answer must be confirmed. Shorter: a hiccup of DNS looks like a departure; longer: the addresses
  # of the dead are tried for longer. (1s to 1h)
  grace: 30s
  # How long changes are gathered before the overlay is told. Where one change chases the next, as in
  # a rollout, it is told less often, the more addresses there are: of 1,000 once a second, and every
  # 2 s at least. (0s to 10s)
  debounce: 100ms
  # The most that a node waits before its first contacts, so that a fleet started at once does not
  # dial at once. (0s to 1m)
  start_jitter: 250ms
  # Most addresses remembered, of all sources together; about 1 KiB each. (1 to 1048576)
  candidates_max: 16384
  # Most contacts offered to the overlay at once. Each node has its own order, so together they try
  # all. (1 to 1048576)
  contacts_max: 1024
  # File that keeps up to 256 last good contacts over a restart, for the day on which no source
  # answers. Empty means none. E.g. /var/lib/starling/contacts
  cache_file: ""

# When this node counts as ready.
bootstrap:
  # Ready once so many members are alive, self included. 1 means alone is fine. (1 to 100000)
  expect: 1
  # And their number has not changed for so long. (0s to 10m)
  stable_for: 1s

# The links this node holds.
overlay:
  # Links wanted to other members. Fewer: a crash of many splits the cluster; more: each costs a ping
  # a second, and each broadcast an announcement. With one member more than this, or fewer, everybody
  # is linked to everybody. (3 to 32)
  active: 5
  # With fewer links than this a node asks for help instead of waiting for room. (1 to 32)
  floor: 4
  # Members remembered to replace broken links by. Fewer: nothing is left to try after a mass crash;
  # more: older entries. (5 to 1024)
  passive: 30
  # Hops that a joiner's walk and a shuffle travel. Short walks end in the contact's neighbourhood. (1
  # to 20)
  arwl: 6
  # With so many hops left a joiner's walk leaves it among the remembered. (0 to 20)
  prwl: 3
  # Linked members that a shuffle offers. (1 to 15)
  shuffle_active: 3
  # Remembered members that a shuffle offers. (1 to 15)
  shuffle_passive: 4
  # Mean time between shuffles. Longer: what is remembered goes stale; shorter: messages for nothing.
  # (100ms to 10m)
  shuffle_every: 10s
  # How soon a missing link is tried for again. Longer: slower repair; shorter: dials in vain. (50ms
  # to 1m)
  refill_every: 1s
  # Requests for a link under way at once. (1 to 16)
  requests: 3
  # Wait for the answer to one. Shorter: slow members are taken for dead; longer: a hung one holds a
  # request. (50ms to 1m)
  request_timeout: 500ms
  # Wait for a connection, all addresses of a member together. (50ms to 1m)
  dial_timeout: 1s
  # How long a demoted link stays for what is under way. (10ms to 1m)
  drain: 1s
  # How long a leaving node may take to finish the calls it runs. (100ms to 10m)
  leave: 5s
  # How long a member is not asked after it failed or was evicted; doubles up to cool_down_max. (100ms
  # to 1h)
  cool_down: 10s
  # What cool_down doubles to. (100ms to 1h)
  cool_down_max: 1m0s

# When a silent node is called down.
detection:
  # How often a link is pinged. Shorter finds failures sooner and costs a wake-up each on every link.
  # (100ms to 30s)
  ping_every: 1s
  # Pings in a row without an answer until a link is called silent. Fewer: wrong more often under
  # load. (2 to 20)
  missed_max: 3
  # Time of a probe for dial, handshake and ping. Shorter: loaded nodes look dead; longer: each
  # detection waits for it. (100ms to 30s)
  probe_timeout: 1s
  # How often a random member without a link is probed: it finds those whose watchers died with them.
  # (100ms to 10m)
  probe_every: 10s
  # How long after a reset a refused redial accuses. Shorter: who restarts its listener is accused.
  # (0s to 30s)
  confirm_after: 1s
  # Members that are asked first about a suspect, and accusers that make a certificate. Fewer: two bad
  # links down somebody; more: slower. (1 to 16)
  committee: 3
  # A lone accuser certifies after this time. (1s to 10m)
  suspect_max: 10s
  # What suspect_max shrinks to as others confirm. (100ms to 10m)
  suspect_min: 3s
  # How long one that heard from the suspect outweighs all accusers. (100ms to 1m)
  deny_for: 5s

# The socket for applications on this machine.
api:
  # Path of the socket. Its folder is made if it is missing. At most 107 bytes, a limit of the
  # kernel's.
  socket: /run/starling/api.sock
  # Its permissions, octal. Without allowed_uids, who may open it may call.
  mode: "0666"
  # The group it is given to, by name or number. Empty means the process's own. E.g. apps
  group: ""
  # User IDs that may connect, as the kernel tells them. Empty means everybody whom the mode lets in.
  # E.g. [1000]
  allowed_uids: []
  # Group IDs that may connect, beside allowed_uids. E.g. [1000]
  allowed_gids: []
  # Largest payload of a call, an answer or a broadcast. Larger: a few messages fill the queues. The
  # same on all nodes. (1KiB to 4MiB)
  message_max: 4MiB
  # Calls that may be open on this node; the next is refused before anything is sent. (1 to 100000)
  calls_max: 1024
  # And in one application's session. (1 to 100000)
  app_calls_max: 512
  # Casts and unconfirmed abcasts a second, so that one application does not flood the cluster. (1 to
  # 1000000)
  casts_per_second: 20000
  # Applications that may be connected. (1 to 10000)
  applications_max: 256
  # Requests that one application may work on at once. (1 to 100000)
  handlers_max: 1024
  # Bytes of requests that may wait for one application; beyond it callers are told overloaded. (1MiB
  # to 4GiB)
  queue_bytes: 32MiB
  # Bytes of topics' messages that may wait for one application; beyond it they are dropped, and it is
  # told by a gap. (1KiB to 4GiB)
  event_bytes: 8MiB
  # Bytes of replies gathered for one call; a reply beyond it is result_lost. (1MiB to 4GiB)
  answer_bytes: 64MiB

# The socket for operators.
admin:
  # Path of the socket, mode 0600. Empty means admin.sock beside the socket for applications. E.g.
  # /run/starling/admin.sock
  socket: ""

# Probes and metrics.
http:
  # Where. Empty means not at all; port 0 lets the kernel choose. E.g. 127.0.0.1:9100
  listen: ""

# What a peer or a stranger may use up.
limits:
  # A new connection must have proven its membership within this time. (100ms to 1m)
  handshake: 5s
  # Connections that may be about to prove it at once; the oldest silent one goes first. (1 to 10000)
  handshakes: 128
  # Dials at once. (1 to 10000)
  dials: 512
  # Connections to members at once, of all kinds; about 60 KiB each. (8 to 100000)
  links: 2048
  # How long one write may block before its link is given up. Shorter: a slow network breaks links;
  # longer: a stopped peer is noticed late. (100ms to 1m)
  write_stall: 1s

# What is logged.
log:
  # debug logs every decision; info state changes only. (one of debug, info, warn, error)
  level: info
  # text for people, json for collectors. (one of text, json)
  format: text

# Deliberate misbehaviour, for tests and game days.
faults:
  # Whether `starling fault` may cause any. Leave it off in production until the day of the exercise.
  allowed: false
