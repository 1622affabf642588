name: another-project

include:
  - ../cache.yaml

services:
  database:
    image: postgres:${VERSION}-${TAG}
    build:
      target: database
    environment: [VERSION]
    volumes: ["data:/var/lib/postgresql", "./init:/init"]
    secrets: [password]

volumes:
  data:

secrets:
  password:
    file: password.txt
