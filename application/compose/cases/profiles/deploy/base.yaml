# Files and profiles that variables select. Paths begin at the directory of the first file.
services:
  web:
    image: shop/web:${TAG}
    depends_on:
      mail:
        condition: service_started
        required: false
  shell:
    image: debian:12
    profiles: [debug, tools]
  exporter:
    image: shop/exporter
    profiles: [metrics]
  mail:
    image: shop/mail
    profiles: [tools]
    env_file: missing.env
    volumes: ["mail:/var/mail"]

volumes:
  mail:
