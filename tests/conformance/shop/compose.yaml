# The application of `cargo xtask suite life` and `cargo xtask bench deploy`. Its time limits suit a busy machine.
name: shop

x-app: &app
  image: shop-app
  environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: "${DB_PASSWORD:-secret}", PGCONNECT_TIMEOUT: 30}

services:
  web:
    <<: *app
    build: .
    command: [/app/serve]
    restart: always
    scale: 2
    expose: [8000]
    stop_grace_period: 1m
    healthcheck:
      test: [CMD, wget, -qO-, "http://127.0.0.1:8000/healthy"]
      interval: 5s
      timeout: 1m
      retries: ${RETRIES:-60}
    depends_on:
      migrate: {condition: service_completed_successfully}
    x-steersman: {host: shop.localhost}

  migrate:
    <<: *app
    command: [/app/migrate]
    depends_on:
      db: {condition: service_healthy}

  db:
    image: postgres:15
    restart: always
    environment: {POSTGRES_PASSWORD: secret}
    volumes: ["data:/var/lib/postgresql/data"]
    expose: [5432]
    healthcheck:
      test: [CMD, pg_isready, --host=127.0.0.1, --timeout=60]
      interval: 5s
      timeout: 1m
      retries: 60

volumes:
  data:
