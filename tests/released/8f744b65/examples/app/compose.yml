services:
  web:
    build: .
    x-steersman: {host: app.localhost, port: 80}
    develop:
      watch:
        - {path: site, action: sync, target: /usr/share/nginx/html}
        - {path: Dockerfile, action: rebuild}
