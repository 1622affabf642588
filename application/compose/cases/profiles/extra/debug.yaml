services:
  web:
    volumes: ["./src:/src"]
