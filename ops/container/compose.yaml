# One node that relays for the other services of this file. They connect to baton:2525 and log in as `app`.
# ops/docs/start/containers.md has the steps and all variables.

name: mail

services:
  baton:
    image: baton
    build: { context: ../.., dockerfile: ops/container/Containerfile }
    restart: unless-stopped
    stop_grace_period: 40s               # a node needs up to 25 s to drain
    read_only: true
    cap_drop: [ALL]
    environment:
      BATON_HOSTNAME: relay.example.net
      BATON_UPSTREAM: smtp.example.com:587
      BATON_UPSTREAM_USER: relay
      BATON_UPSTREAM_PASSWORD_FILE: /run/secrets/upstream
      # BATON_FALLBACK: smtp.example.org:587      # a second provider, with BATON_FALLBACK_USER and _PASSWORD_FILE
      BATON_USER: app
      BATON_PASSWORD_FILE: /run/secrets/app
      BATON_AUTHENTICATION_WITHOUT_TLS: "true"    # replace this with a certificate before you publish the port
    secrets: [upstream, app]
    volumes: ["queue:/var/lib/baton"]
    healthcheck:
      test: [CMD, baton, wait, --timeout, 2s]
      interval: 10s

secrets:
  upstream: { file: secrets/upstream }
  app: { file: secrets/app }

volumes: { queue: {} }
