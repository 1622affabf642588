services:
  db:
    image: postgres:17
    environment: {EMPTY: "", PASSWORD: "a$$(b)"}
    healthcheck: {test: pg_isready, interval: 1500ms}
    ports: ["127.0.0.1:5432:5432", "53:53/udp"]
    shm_size: 128m
    mem_limit: 1500000
    cpus: 0.5
    user: "70:70"
    group_add: ["44"]
    cap_drop: [ALL]
    sysctls: {net.ipv4.tcp_syncookies: 0}
  migrate:
    image: app
    command: [migrate]
    environment: {EMPTY: ""}
    volumes: ["./sql:/sql:ro,rslave", "data:/a/data", "data:/b/data"]
    links: ["db:database"]
  web:
    image: app
    entrypoint: [serve]
    depends_on:
      db: {condition: service_healthy, restart: true}
      migrate: {condition: service_completed_successfully}
    configs: [{source: site, mode: 0440}]
    secrets: [{source: token}]
    tmpfs: [/a/run, "/b/run:size=1m"]
    healthcheck: {retries: 5, interval: 3s}
    extra_hosts: ["gw:host-gateway"]
    dns_opt: ["ndots:1", rotate]
    pre_stop: [{command: [drain]}]
    security_opt: [seccomp=unconfined]
    init: true
    tty: true
    x-steersman: {host: shop.localhost, port: 80}
volumes: {data: {}}
configs: {site: {content: "listen 80", labels: {a: b}}}
secrets: {token: {external: true}}
