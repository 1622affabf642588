# Short forms, anchors, merge keys, and scalars without quotes.
version: "3.8"

x-defaults: &defaults
  image: debian:12
  restart: no
  environment: &variables
    ZONE: north
    LEVEL: info

x-limited: &limited
  restart: always
  mem_limit: 1g

services:
  merged:
    <<: [*defaults, *limited]
    user: nobody
    environment:
      <<: *variables
      LEVEL: debug

  scalars:
    <<: *defaults
    init: "yes"
    tty: on
    environment:
      BOOLEAN: True
      YES: yes
      OCTAL: 010
      NOT_OCTAL: 089
      HEXADECIMAL: 0x1F
      GROUPED: 1_000
      SIGNED: -5
      VERSION: 1.10
      WHOLE: 2.0
      EXPONENT: 1e3
      QUOTED: "1.10"
      TAGGED: !!str 010
      TIME: 22:22
      DOTS: 1.2.3
      TILDE: ~
      FOLDED: >-
        one
        line
      UNICODE: grüße

  lists:
    build: .
    environment:
      - PLAIN=1
      - EQUALS=a=b
      - QUOTES="kept"
      - EMPTY=
      - FROM_SHELL
      - NOT_SET
      - PLAIN=2
    labels: [team=shop, bare]
    annotations: [note=first]
    sysctls: [net.ipv4.ip_forward=1]
    dns: 192.0.2.53
    dns_search: example.org
    tmpfs: /run
    expose: [80, 53/udp, 7000-7002]
    extra_hosts:
      - one:192.0.2.1
      - one=192.0.2.2
      - six=[2001:db8::1]
      - old:2001:db8::2
    depends_on: [merged, scalars]
    networks: [default, back]
    secrets: [password]
    configs: [site]
    devices: [/dev/fuse, "/dev/sda:/dev/xvda", "/dev/sdb:/dev/xvdb:r", vendor.example/gpu=all]
    ulimits:
      nproc: 512
      memlock: -1
    healthcheck:
      test: curl -f http://localhost/ || exit 1

  ports:
    build: https://git.example.org/shop.git#main
    ports:
      - 3000
      - 22:22
      - "8080:80"
      - "8080:80"
      - "0.0.0.0:8080:80"
      - 8080:80/UDP
      - 4000-4001
      - 5000-5001:6000-6001/sctp
      - 9000-9005:90
      - 127.0.0.1:8443:443
      - 127.0.0.1::444
      - "[::1]:8445:445"
      - "::1:8446:446"
      - ":447"

  mounts:
    image: debian:12
    volumes:
      - /anonymous/
      - data:/data
      - data:/fresh:nocopy,ro
      - .:/project
      - ./my files:/files:ro,Z
      - ../beside:/beside:rw,rshared
      - ~/notes:/notes:cached
      - /etc/localtime:/etc/localtime:ro
      - ./first:/replaced
      - ./second:/replaced

  words:
    image: debian:12
    entrypoint: ""
    command: >
      sh -c "echo \"a  b\" && sleep 1" 'it''s $$HOME\n' one\ word "" tab\there "\x"
      $$(date -u) `id -u` a#b

  operator:
    image: debian:12
    command: migrate --all && serve
    entrypoint: run 2>errors

networks:
  back:

volumes:
  data:

secrets:
  password:
    file: ~/password

configs:
  site:
    file: ./site.conf
