services:
  once:
    extends: {file: common.yaml, service: task}
    command: sh -c 'echo run >> once'
