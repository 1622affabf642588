services:
  task:
    image: busybox:1
    working_dir: /runs
    volumes: ["./runs:/runs"]
    stop_grace_period: 1s
