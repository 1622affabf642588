services:
  queue:
    image: redis:7
    restart: unless-stopped
    command: [redis-server, --bind, 0.0.0.0, --port, "6379", --requirepass, plantedQxWvKzRmHtJbNd, --hz, "1"]
    ports: ["@PORT@:6379"]
    x-steersman:
      schedules:
        trim: {cron: "* * * * *", command: [redis-cli, -e, -h, queue, --no-auth-warning, -a, plantedQxWvKzRmHtJbNd, ltrim, parcels, "0", "999"], timeout: 30s}
  worker:
    image: backend:1.4
    restart: unless-stopped
    command: [python3, /app/tally.py, "--redis=queue:6379", --queue=parcels, --password-file=/run/secrets/password]
    secrets: [password]
    depends_on: [queue]
secrets:
  password: {file: password.txt}
