# A proxy, an application, its migration and a database. Nothing restarts, so a start in the wrong order stays visible.
x-client: &client
  image: postgres:15
  restart: "no"
  secrets: [password]

x-database: &database
  PGHOST: db
  PGUSER: postgres

services:
  proxy:
    image: nginx:1.27
    restart: "no"
    ports: ["8080:80"]
    volumes: ["./proxy.conf:/etc/nginx/conf.d/default.conf:ro"]
    depends_on: [blog_app]

  blog_app:
    <<: *client
    command: [sh, /etc/serve.sh]
    configs: [{source: serve, target: /etc/serve.sh}]
    environment:
      <<: *database
      VERSION: ${VERSION:-one}
    healthcheck:
      test: [CMD, wget, -qO-, "http://127.0.0.1:8000/version"]
    depends_on:
      db: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}

  migrate:
    <<: *client
    command: sh -c 'PGPASSWORD=$$(cat /run/secrets/password) psql -c "create table if not exists visits (at timestamp)"'
    environment: *database
    depends_on:
      db: {condition: service_healthy}

  db:
    image: postgres:15
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/password
    secrets: [password]
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      test: pg_isready -h 127.0.0.1 -U postgres

configs:
  serve: {file: serve.sh}

secrets:
  password: {file: password.txt}

volumes:
  data:
