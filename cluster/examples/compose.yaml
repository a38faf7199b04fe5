# Three nodes and their balancer as containers on one machine: for a try-out, or as a pattern. Three copies on one machine
# survive a killed container, not a dead machine.
#
#   docker build -f ops/container/Containerfile -t baton .              (from the repository's top level)
#   cd cluster/examples
#   (umask 077; head -c 32 /dev/urandom | base64 > cluster.secret); sudo chown 2525 cluster.secret
#   docker compose up --detach
#   docker compose exec a baton status
#   docker compose run --rm client
#
# No port is published: Docker can hide the clients of a published port behind the network's gateway, so trusting that address
# would make an open relay. Clients outside this network need logins (smtp.usersFile).

name: baton

x-node: &node
  image: baton
  restart: always
  stop_grace_period: 40s               # longer than delivery.drainTimeout
  ulimits: { nofile: 65536 }

services:
  a:
    <<: *node
    hostname: a
    networks: { mail: { ipv4_address: 10.0.0.1 } }
    volumes:
      - ./a.json5:/etc/baton/baton.json5:ro
      - ./cluster.secret:/etc/baton/cluster.secret:ro
      - a:/var/lib/baton
  b:
    <<: *node
    hostname: b
    networks: { mail: { ipv4_address: 10.0.0.2 } }
    volumes:
      - ./b.json5:/etc/baton/baton.json5:ro
      - ./cluster.secret:/etc/baton/cluster.secret:ro
      - b:/var/lib/baton
  c:
    <<: *node
    hostname: c
    networks: { mail: { ipv4_address: 10.0.0.3 } }
    volumes:
      - ./c.json5:/etc/baton/baton.json5:ro
      - ./cluster.secret:/etc/baton/cluster.secret:ro
      - c:/var/lib/baton
  balancer:
    image: haproxy:2.6
    restart: always
    networks: { mail: { ipv4_address: 10.0.0.9 } }
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
  client:                              # your application: the only address in relayFrom
    image: baton
    profiles: [client]
    networks: { mail: { ipv4_address: 10.0.0.20 } }
    command: [send, --server, "10.0.0.9:2525", --from, a@example.com, --to, b@example.net]

networks:
  mail:
    ipam:
      config: [{ subnet: 10.0.0.0/24, gateway: 10.0.0.254 }]

volumes: { a: {}, b: {}, c: {} }
