# A three-node cluster on a single host; see docs/operations/deployment.md#clusters-of-dht-node.
# To survive a host failure, run each node on a separate host.
x-node: &node
  build: .
  image: dht:0.8.0
  restart: unless-stopped
  stop_grace_period: 60s

x-environment: &environment
  DHT_CLUSTER_SECRET: ${DHT_CLUSTER_SECRET:?set this variable in .env}
  DHT_ROOT_ACCESS_KEY: ${DHT_ROOT_ACCESS_KEY:?set this variable in .env}
  DHT_ROOT_SECRET_KEY: ${DHT_ROOT_SECRET_KEY:?set this variable in .env}
  # A new cluster forms only when all three nodes are empty, so a node that has lost its volume rejoins.
  DHT_JOIN: node1:7400,node2:7400,node3:7400
  DHT_BOOTSTRAP_EXPECT: "3"

services:
  node1:
    <<: *node
    environment: { <<: *environment, DHT_HOST: node1 }
    ports: ["8080:8080", "9080:9080"]
    volumes: ["node1:/var/lib/dht"]
  node2:
    <<: *node
    environment: { <<: *environment, DHT_HOST: node2 }
    ports: ["8081:8080"]
    volumes: ["node2:/var/lib/dht"]
  node3:
    <<: *node
    environment: { <<: *environment, DHT_HOST: node3 }
    ports: ["8082:8080"]
    volumes: ["node3:/var/lib/dht"]

volumes:
  node1:
  node2:
  node3:
