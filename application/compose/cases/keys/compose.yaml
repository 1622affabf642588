# Every key for which the model has a field, in its long form.
name: Every.Key

services:
  web:
    image: registry.example.org/shop/web:1.4
    pull_policy: if_not_present
    platform: linux/amd64
    build:
      context: ./web
      dockerfile: docker/Dockerfile.release
      args:
        MODE: release
        FROM_SHELL:
        NOT_SET:
      target: runtime
      labels:
        org.example.stage: release
      tags: [shop/web:latest]
      platforms: [linux/amd64, linux/arm64]
      additional_contexts:
        assets: ../assets
        base: docker-image://debian:12
        worker: service:worker
      cache_from: [shop/web:cache]
      cache_to: ["type=local,dest=cache"]
      no_cache: true
      pull: true
      network: host
      extra_hosts:
        mirror: 192.0.2.7
      shm_size: 128m
      secrets:
        - source: token
          target: registry-token
      # Docker cannot print a key with a path as JSON.
      ssh: [default]
    develop:
      watch:
        - path: ./web/static
          action: sync
          target: /srv/static
          ignore: ["*.tmp"]
          include: ["*.css", "*.js"]
          initial_sync: true
        - path: web/requirements.txt
          action: rebuild
        - path: web/settings.ini
          action: restart
        - path: web/app
          action: sync+restart
          target: /srv/app
        - path: web/templates
          action: sync+exec
          target: /srv/templates
          exec:
            command: [app, reload]
    entrypoint: [/bin/app]
    command: [serve, --port, "8000", ""]
    environment:
      MODE: production
      EMPTY: ""
      FROM_SHELL:
      NOT_SET:
    working_dir: /srv
    user: "1000:1000"
    group_add: [audio, "44"]
    init: true
    tty: true
    stdin_open: true
    labels:
      org.example.team: shop
      org.example.empty:
    annotations:
      org.example.note: first
    container_name: shop_web
    hostname: front
    domainname: shop.example.org
    ports:
      - name: http
        target: 8000
        published: "8080"
        host_ip: 127.0.0.1
        protocol: tcp
        app_protocol: http
        mode: host
      - target: 53
        published: 5353
        protocol: udp
      - target: 9000
    expose: ["8001"]
    networks:
      front:
        aliases: [www, shop_front]
      back:
    links: ["cache:redis"]
    extra_hosts:
      gateway: host-gateway
      twice: [192.0.2.1, "2001:db8::1"]
    dns: [192.0.2.53, 192.0.2.54]
    dns_search: [example.org]
    dns_opt: [use-vc]
    volumes:
      - type: volume
        source: data
        target: /var/lib/shop/
        volume:
          nocopy: true
          subpath: web
      - type: volume
        target: /var/cache/shop
      - type: bind
        source: config
        target: /etc/shop
        read_only: true
      - type: bind
        source: /srv/media
        target: /media
        bind:
          propagation: rslave
          selinux: z
      - type: bind
        source: ./logs
        target: /var/log/shop
        bind:
          create_host_path: false
      - type: tmpfs
        target: /scratch
        tmpfs:
          size: 1.5m
          mode: 01777
      - type: image
        source: shop/assets:2
        target: /assets
    tmpfs: [/run, "/tmp:size=64m"]
    secrets:
      - source: password
        target: database
        uid: "1000"
        gid: "1001"
        mode: 0440
      - source: token
        target: /etc/token
        mode: "0400"
      - source: issued
    configs:
      - source: site
        target: /etc/site.conf
        mode: 0o644
      - source: banner
      - source: shell
        target: shell.txt
    devices:
      - source: /dev/ttyUSB0
        target: /dev/modem
        permissions: rw
    depends_on:
      database:
        condition: service_healthy
        restart: true
      migrate:
        condition: service_completed_successfully
        required: false
    healthcheck:
      test: [CMD, app, check]
      interval: 1m30s
      timeout: 500ms
      retries: 5
      start_period: 1.5h
      start_interval: 2s
    restart: on-failure:3
    stop_signal: SIGQUIT
    stop_grace_period: 1d45s
    post_start:
      - command: [app, warm]
        user: root
        privileged: true
        working_dir: /srv/cache
        environment:
          DEPTH: 2
    pre_stop:
      - command: app drain --wait "10 s"
    read_only: true
    privileged: true
    cap_add: [NET_ADMIN]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    sysctls:
      net.core.somaxconn: 1024
    pid: host
    ipc: shareable
    cpus: 0.1
    cpu_shares: 512
    mem_limit: 1.5G
    mem_reservation: 268435456
    pids_limit: 200
    shm_size: 64mb
    ulimits:
      nofile:
        soft: 1024
        hard: 4096

  worker:
    build:
      dockerfile_inline: |
        FROM debian:12
        CMD ["worker"]
    restart: unless-stopped
    volumes_from: ["web:ro"]
    deploy:
      mode: replicated
      replicas: 3
      labels:
        org.example.tier: back
      resources:
        limits:
          cpus: "1.25"
          memory: 512M
          pids: 100
        reservations:
          cpus: 0.25
          memory: 64M
          devices:
            - {capabilities: [gpu]}
            - {driver: nvidia, count: 2, capabilities: [gpu, compute]}
            - {driver: cdi, device_ids: [example.com/stick=all], capabilities: [gpu]}
      restart_policy:
        condition: on-failure
        max_attempts: 4
        delay: 5s
        window: 2m
      update_config:
        parallelism: 2
        order: start-first

  database:
    image: postgres:15
    restart: always
    networks: [back, shared, older]
    volumes: ["kept:/var/lib/postgresql", "nearby:/backups"]
    healthcheck:
      disable: true

  cache:
    image: redis:7
    gpus: all
    scale: 2
    restart: on-failure
    healthcheck:
      test: [NONE]

  migrate:
    image: shop/migrate
    restart: "no"
    network_mode: service:database
    entrypoint: []

networks:
  front:
    driver: bridge
    labels:
      org.example.zone: public
  back:
    name: shop-back
    internal: true
  shared:
    external: true
  older:
    external:
      name: older-network
  unused:

volumes:
  data:
    labels:
      org.example.backup: daily
  kept:
    name: database-files
    external: true
  nearby:
    driver: local
    driver_opts:
      type: none
      o: bind
      device: ./backups
  unused:

secrets:
  password:
    file: ./secrets/password.txt
    labels:
      org.example.rotate: yearly
  token:
    environment: FROM_SHELL
  issued:
    external: true

configs:
  site:
    file: site.conf
    name: site-v2
  banner:
    content: |
      Welcome to ${COMPOSE_PROJECT_NAME}
  shell:
    environment: FROM_SHELL
