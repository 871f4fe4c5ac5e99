cluster: shop
security: {key: "${STARLING_KEY}"}
application: {port: 8000}    # while it is closed, the instance serves no users
discovery:
  sources:
    - kind: dns
      names: [shop.]         # the network alias in compose.yaml
      max_refresh: 5s        # Docker's records have a TTL of 10 minutes
