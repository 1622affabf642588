# Services that end, with each restart policy. They come from several files, and note each run in the folder `runs`.
include: [included.yaml]

services:
  flaky:
    extends: {file: common.yaml, service: task}
    command: sh -c 'echo run >> flaky; [ $$(wc -l < flaky) -ge 2 ]'
    restart: on-failure

  report:
    extends: {file: common.yaml, service: task}
    command: sh -c 'echo replaced by the override >> report'

  forever:
    extends: {file: common.yaml, service: task}
    command: sh -c 'echo run >> forever; [ $$(wc -l < forever) -lt 2 ] || exec sleep 3600'
    restart: always

  hopeless:
    extends: {file: common.yaml, service: task}
    command: sh -c 'echo run >> hopeless; exit 3'
    restart: on-failure:1
    profiles: [failing]
