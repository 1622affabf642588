# Workers on two hosts, which find their queue by three names, at a port that no key declares.
services:
  redis:
    image: redis:7
    container_name: job_queue
    command: redis-server --port ${QUEUE_PORT}
    volumes: ["queue:/data"]
    networks:
      back:
        aliases: [queue.internal]
    healthcheck:
      test: redis-cli -p ${QUEUE_PORT} ping
      interval: 5s

  worker:
    image: redis:7
    env_file: .env
    command:
      - sh
      - -c
      - |
        trap 'exit 0' TERM
        for name in redis job_queue queue.internal; do
          until redis-cli -h $$name -p $$QUEUE_PORT rpush reached $$name; do sleep 1; done
        done
        sleep 3600 & wait
    deploy: {replicas: "${WORKERS}"}
    networks: [back]
    depends_on:
      redis: {condition: service_healthy}

  front:
    image: nginx:1.27
    ports: ["8080:80"]
    volumes: ["./public:/usr/share/nginx/html"]
    networks: [front, back]

  outsider:
    image: busybox:1
    command: sleep 3600
    stop_grace_period: 1s
    networks: [front]

networks:
  front:
  back:

volumes:
  queue:
