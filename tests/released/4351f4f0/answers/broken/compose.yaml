# A project with a published port, a finding, and one that the test accepts.
name: broken
services:
  web:
    image: localhost/keeper:1
    ports: ["8080:8080"]
    stop_grace_period: 0s
  api:
    image: localhost/keeper:1
    entrypoint: [/absent]
  worker:
    image: localhost/keeper:1
    entrypoint: [/absent/worker]
