x-shop: &shop
  build:
    context: .
    additional_contexts: {library: ../../clients/python}
  command: starling run -c starling.yaml -- sh start.sh
  environment:
    STARLING_KEY: ${STARLING_KEY:?write it into the file .env}
    DATABASE: /data/shop.db
    CONFIG: /config/discount
  volumes: ["data:/data", "./config:/config:ro"]
  networks: {default: {aliases: [shop]}}
  healthcheck:
    test: [CMD, python, -c, "import urllib.request; urllib.request.urlopen('http://localhost:8000/health')"]
    interval: 2s
    start_period: 60s
  restart: unless-stopped
  stop_grace_period: 60s

# A node is named after its host, so a fixed host name lets it keep its name in a deployment.
services:
  shop1: {<<: *shop, hostname: shop1, ports: ["127.0.0.1:8001:8000"]}
  shop2: {<<: *shop, hostname: shop2, ports: ["127.0.0.1:8002:8000"]}
  shop3: {<<: *shop, hostname: shop3, ports: ["127.0.0.1:8003:8000"]}

volumes: {data: {}}
