# A console for both clusters, served at http://127.0.0.1:8700/. Use this file together with
# etcd.yml and zookeeper.yml, which define its networks.

services:
  console:
    image: ${LOCKCTL_IMAGE:-lockctl:dev}
    restart: on-failure
    command:
      - console
      - --listen=0.0.0.0:8700
      - --allow-anonymous # the port is published only on the loopback interface
      - --backend=etcd://etcd1:2379,etcd2:2379,etcd3:2379
      - --backend=zk://zk1:2181,zk2:2181,zk3:2181
      - --record=sqlite:/var/lib/lockctl/history.db
    user: "65534:65534"
    healthcheck:
      # The image has no shell or HTTP client, so lockctl queries the console. The check fails if the console
      # does not respond or cannot reach a backend. The prefix excludes other problems, such as a stuck lock.
      test: ["CMD", "/usr/bin/lockctl", "problems", "--console=http://127.0.0.1:8700/", "healthcheck/"]
      interval: 2s
      timeout: 2s
      retries: 3
      start_period: 1m
    depends_on:
      etcd1: {condition: service_healthy}
      etcd2: {condition: service_healthy}
      etcd3: {condition: service_healthy}
      zk1: {condition: service_healthy}
      zk2: {condition: service_healthy}
      zk3: {condition: service_healthy}
    ports: ["127.0.0.1:${CONSOLE_PORT:-8700}:8700"]
    volumes: ["history:/var/lib/lockctl"]
    networks: [etcd, zookeeper]

volumes:
  history:
