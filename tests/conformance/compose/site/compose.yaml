# An image with files, an owner and a HEALTHCHECK of its own, and the volumes that start with those files.
services:
  editor:
    image: site:1
    stop_grace_period: 1s
    volumes:
      - pages:/srv/pages
      - ./source:/app
      - /app/modules
      - {type: volume, source: blank, target: /srv/samples, volume: {nocopy: true}}

  web:
    image: nginx:1.27
    ports: ["127.0.0.1:8080:80"]
    volumes: ["pages:/usr/share/nginx/html:ro"]
    depends_on:
      editor: {condition: service_healthy}

volumes:
  pages:
  blank:
