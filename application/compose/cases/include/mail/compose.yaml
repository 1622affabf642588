include:
  - ../cache.yaml

services:
  mail:
    image: shop/mail
    volumes: ["./spool:/spool"]
