# The merge rules, with the override file that is read without being named.
services:
  web:
    image: shop/web:1
    build: ./web
    command: [serve, --slow]
    entrypoint: [/bin/app]
    user: shop
    environment: [KEPT=1, CHANGED=1, FROM_SHELL=1, UNSET=1]
    labels:
      kept: 1
      removed: 1
    ports: ["8080:80", "9000-9001:9000-9001"]
    volumes: ["./one:/data", "./logs:/logs"]
    secrets: [first]
    cap_add: [NET_ADMIN]
    dns: 192.0.2.1
    extra_hosts: ["one=192.0.2.1"]
    networks:
      back:
        aliases: [www]
    depends_on:
      database:
        condition: service_healthy
        restart: true
    healthcheck:
      test: [CMD, old]
      retries: 2
    ulimits:
      nofile: {soft: 1, hard: 2}

  database:
    image: postgres:15
    ports: ["5432:5432"]
    volumes: ["./old:/old"]
    environment:
      OLD: 1

  replaced:
    image: old
    user: old

  removed:
    image: old

networks:
  back:

secrets:
  first:
    file: first.txt
