services:
  web:
    extends: middle
    build: ./web
    env_file: web.env
  middle:
    extends:
      file: deeper/root.yaml
      service: root
    volumes: ["./middle:/middle", "./replaced:/data"]
