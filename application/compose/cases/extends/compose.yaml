# Services that extend others, in the same file and through two more.
services:
  base:
    image: debian:12
    command: [sleep, infinity]
    environment: [LEVEL=info, ZONE=north]
    ports: ["8080:80"]
    cap_add: [NET_ADMIN]

  worker:
    extends: base
    command: work
    environment:
      LEVEL: debug
    ports: !reset []
    cap_add: !override [SYS_TIME]

  web:
    extends:
      file: common/services.yaml
      service: web
    volumes: ["./own:/data"]

  late:
    image: old
    command: [old]
    ports: ["7000:70"]
