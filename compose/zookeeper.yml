# A three-server ZooKeeper ensemble. The client ports are published on the loopback interface.
# A server that gets a new address while it runs does not rejoin the ensemble until it is restarted.

x-zookeeper: &zookeeper
  image: ${ZOOKEEPER_IMAGE:-zookeeper:3.9.6}
  restart: "no"
  environment: &environment
    ZOO_SERVERS: server.1=zk1:2888:3888;2181 server.2=zk2:2888:3888;2181 server.3=zk3:2888:3888;2181
    # The timings of ZooKeeper's zoo_sample.cfg. The image's defaults for the two limits are 5 and 2.
    ZOO_TICK_TIME: "2000"
    ZOO_INIT_LIMIT: "10"
    ZOO_SYNC_LIMIT: "5"
    ZOO_AUTOPURGE_PURGEINTERVAL: "1" # hours; by default, snapshots and logs are never deleted
    ZOO_MAX_CLIENT_CNXNS: "0"
    ZOO_4LW_COMMANDS_WHITELIST: srvr,mntr,ruok,conf # "lockctl doctor" reads srvr and conf
    ZOO_ADMINSERVER_ENABLED: "false"
    # Java caches DNS results for 30 s, which delays an election if a recreated server has a new address.
    JAVA_TOOL_OPTIONS: -Dsun.net.inetaddr.ttl=1 -Dsun.net.inetaddr.negative.ttl=1
  healthcheck:
    # The "srvr" response has no "Mode:" line until the server has joined a quorum.
    test: ["CMD", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/2181; printf srvr >&3; grep -q ^Mode: <&3"]
    interval: 2s
    timeout: 2s
    retries: 3
    start_period: 2m
  networks: [zookeeper]

services:
  zk1:
    <<: *zookeeper
    hostname: zk1
    environment:
      <<: *environment
      ZOO_MY_ID: "1"
    ports: ["127.0.0.1:${ZK1_PORT:-12181}:2181"]
    volumes: ["zk1:/data", "zk1log:/datalog"]
  zk2:
    <<: *zookeeper
    hostname: zk2
    environment:
      <<: *environment
      ZOO_MY_ID: "2"
    ports: ["127.0.0.1:${ZK2_PORT:-22181}:2181"]
    volumes: ["zk2:/data", "zk2log:/datalog"]
  zk3:
    <<: *zookeeper
    hostname: zk3
    environment:
      <<: *environment
      ZOO_MY_ID: "3"
    ports: ["127.0.0.1:${ZK3_PORT:-32181}:2181"]
    volumes: ["zk3:/data", "zk3log:/datalog"]

networks:
  zookeeper:

volumes:
  zk1:
  zk1log:
  zk2:
  zk2log:
  zk3:
  zk3log:
