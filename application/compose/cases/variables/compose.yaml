# Interpolation, and files of variables and labels.
services:
  web:
    image: "shop/web:${TAG}"
    ports: ["${PORT:-8080}:80"]
    privileged: ${PRIVILEGED:-false}
    read_only: ${READ_ONLY}
    scale: ${COPIES}
    user: ${NOT_SET}
    labels:
      $KEY: keys stay as they are
      own: wins
    label_file: web.labels
    env_file:
      - common.env
      - path: missing.env
        required: false
      - path: env/web.env
      - path: env/raw.env
        format: raw
    environment:
      OWN: wins
      HIDDEN:
      PLAIN: $TAG/$FROM_SHELL.
      PROJECT: $COMPOSE_PROJECT_NAME
      DOLLARS: $$TAG $${TAG} $ $1 5$
      DEFAULTS: ${NOT_SET:-a} ${NOT_SET-b} ${EMPTY:-c} ${EMPTY-d} ${TAG:-e}
      ALTERNATIVES: ${NOT_SET:+a} ${NOT_SET+b} ${EMPTY:+c} ${EMPTY+d} ${TAG:+e}
      REQUIRED: ${TAG:?no tag} ${EMPTY?unset}
      NESTED: ${NOT_SET:-${ALSO_NOT_SET:-${TAG}}-x}y
      UNUSED_BRANCH: ${TAG:-${NOT_SET:?never asked}}
      BRACES: '${NOT_SET:-{"a":1}} ${NOT_SET:-a:-b}'
      UNBALANCED: ${NOT_SET:-a{b}
      NOT_AGAIN: $LITERAL
      DERIVED:

  single:
    image: debian:12
    env_file: common.env
