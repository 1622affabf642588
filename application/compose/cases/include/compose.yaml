# Included projects, each with its own directory and variables.
include:
  - database/compose.yaml
  - path: [mail/compose.yaml, mail/local.yaml]
    env_file: mail/local.env
    project_directory: database

services:
  web:
    image: shop/web:${TAG}
    depends_on: [database, mail]
  database:
    environment:
      ADDED: by the including file
