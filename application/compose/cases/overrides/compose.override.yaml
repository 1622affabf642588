services:
  web:
    image: shop/web:2
    build:
      target: debug
    command: serve --fast
    entrypoint:
    user:
    environment:
      CHANGED: 2
      ADDED: 2
      FROM_SHELL:
      UNSET:
    labels:
      removed: !reset
    ports: ["8081:80", "9001:9001"]
    volumes: ["./two:/data:ro"]
    secrets:
      - source: second
        target: /run/secrets/first
    cap_add: [SYS_TIME, NET_ADMIN]
    dns: [192.0.2.2]
    extra_hosts:
      one: 192.0.2.2
    networks: [back, default]
    depends_on: [database]
    healthcheck:
      test: new
    ulimits:
      nofile: 3

  database:
    ports: !reset []
    volumes: !override ["./new:/new"]
    environment: !override
      NEW: 2

  replaced: !override
    image: new

  removed: !reset null

secrets:
  second:
    file: second.txt
---
services:
  added:
    image: debian:12
