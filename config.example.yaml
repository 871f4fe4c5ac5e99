# Configuration of a Starling sidecar with the most common keys. A key that is missing or commented
# out has its default. `starling config explain` lists all keys, and `starling config explain KEY`
# describes one.
#
# Write durations as 500ms, 10s or 2m, and sizes as 64KiB or 4MiB. ${NAME} is replaced by the value of
# an environment variable; ${NAME:-default} is replaced by the default if the variable is not set or
# empty. A secret can also be read from a file: file:/path. Unknown keys are errors.

# Name of the cluster, the same on all nodes. Required. Nodes connect only to nodes that have the same
# cluster name. Give each cluster its own name: otherwise two clusters can merge when one of them gets
# an IP address that the other has used before.
cluster: shop-production

# Name of this node, unique in the cluster. It should stay the same when the sidecar restarts. If a
# running node has this name already, the new node exits. Defaults to the host name.
# name: cart-0

# Zone in which this node runs, for example an availability zone. Calls can select nodes by zone.
# zone: eu-1a

# Key-value pairs that describe this node. Calls can select nodes by tag. At most 64 tags. Changes
# need no restart.
# tags: {role: cart}

# Address (host:port) on which this node accepts TCP connections from other nodes. Without a host, it
# listens on all addresses. Port 0 selects a free port.
listen: :7827

# Address (host:port) that other nodes use to connect to this node, if it is behind NAT or a load
# balancer.
# advertise: 10.1.2.3:7827

# How nodes prove that they belong to the cluster. Set exactly one of these: a pre-shared key (key),
# certificates (certificate_file, key_file and authority_file), or insecure.
security:
  # Pre-shared key, the same on all nodes. Create it with `starling keygen`. Anyone who has the key
  # can join the cluster under any name, so do not write the key itself into this file: take it from
  # an environment variable or from another file (file:/run/secrets/starling). The sidecar reads the
  # file again when it changes.
  key: ${STARLING_KEY} # create it once, for all nodes: export STARLING_KEY=$(starling keygen)
  # PEM file with the certificate of this node. Use it instead of a pre-shared key, together with
  # key_file and authority_file. The sidecar reloads the files when they change.
  # certificate_file: /etc/starling/tls.crt
  # PEM file with the private key that belongs to certificate_file.
  # key_file: /etc/starling/tls.key
  # PEM file with the certificate authorities (CAs) that sign the certificates of the cluster's nodes.
  # authority_file: /etc/starling/ca.crt

# How this node finds the addresses of other nodes. Discovery only proposes addresses. A source that
# fails never removes a member from the cluster and never closes a connection.
discovery:
  # Sources of addresses. You can use several sources, also of the same kind; their results are
  # merged. Without a source, this node waits until another node connects to it.
  sources: []
  # To use one of the following sources, replace `sources: []` with `sources:` and uncomment the
  # source.
  #   # Uses a fixed list of addresses.
  #   - kind: static
  #     contacts: [cart-0.example:7827, cart-1.example:7827]
  #   # Queries name servers for A, AAAA or SRV records.
  #   - kind: dns
  #     names: [cart.shop.svc.cluster.local]
  #   # Reads addresses from a file: a plain list, or the format of Prometheus file_sd in JSON or
  #   # YAML.
  #   - kind: file
  #     path: /etc/starling/contacts
  #   # Requests addresses from a web server: a plain list, or the format of Prometheus http_sd.
  #   - kind: http
  #     url: https://registry.example/v1/cart
  #   # Runs a program that prints addresses, for example the command line tool of a cloud provider.
  #   - kind: exec
  #     command: [/usr/local/bin/peers, --tag, cart]
  #   # Watches the endpoint slices of a Service, or pods.
  #   - kind: kubernetes
  #     services: [cart]
  #   # Finds nodes with the gossip protocol of HashiCorp Serf: a node that knows one other node
  #   # learns all of them.
  #   - kind: gossip
  #     join: [cart-0.example:7946, cart-1.example:7946]
  #   # Finds nodes on the same network segment without any address to start with.
  #   - kind: announce

# When this node reports that it is ready (/readyz).
bootstrap:
  # Number of live members, including this node, that must be known before this node is ready.
  # Allowed: 1 to 100000.
  expect: 1

# The application next to this sidecar.
# application:
  # TCP port on which the application serves users. While it is closed and no method is served, calls
  # with require: serving excuse this instance. Give each reload its recover first, or the reload
  # succeeds and misses an instance that starts. 0 means no port. Allowed: 0 to 65535.
  # port: 8000

# Unix socket that applications on this machine use to call other nodes. It serves gRPC, and HTTP with
# JSON.
api:
  # Path of the socket. The sidecar creates the directory if it does not exist. At most 107 bytes, the
  # limit of the operating system for socket paths.
  socket: /run/starling/api.sock
  # Group whose members can use the socket, by name or number. Defaults to the group of the sidecar's
  # process.
  # group: apps

# HTTP server for health probes (/livez, /readyz, /startupz) and Prometheus metrics (/metrics).
http:
  # Address (host:port) on which the HTTP server listens. Port 0 selects a free port. If empty, there
  # is no HTTP server.
  # listen: 127.0.0.1:7828

# What the sidecar logs. Logs are written to standard error.
log:
  # Lowest level that is logged. info logs changes of state; debug also logs every decision. Allowed:
  # debug, info, warn, error.
  level: info
  # Format of log lines: text is easier to read, json is easier to process. Allowed: text, json.
  format: text

# Settings of the overlay and its connections, which most clusters need not change.
# tuning:
  # Size of the HyParView active view: the number of members that this node stays connected to.
  # Allowed: 3 to 32.
  # peers: 5
  # Maximum number of other nodes that this node connects to in advance, so that its calls and
  # broadcasts take one hop. With more targets, peers forward them along a tree on the HyParView
  # active view. That needs no extra connections, but each hop adds a round trip to a call. With 0,
  # they always use the tree. Repairs, large replies and calls to a few nodes still connect directly.
  # Values above 128 act like 128. Allowed: 0 to 100000.
  # direct_max: 128
