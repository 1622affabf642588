# Datagrams between confined containers, and from the host.
services:
  collector:
    image: python:3
    container_name: stats_d
    command: [python3, -u, /collect.py]
    configs: [{source: program, target: /collect.py}]
    ports: ["127.0.0.1:9125:8125/udp"]
    user: "70:70"
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    mem_limit: 128m
    restart: always
    stop_grace_period: 1s

  sender:
    image: python:3
    command:
      - python3
      - -c
      - |
        import socket, time
        sender = socket.socket(type=socket.SOCK_DGRAM)
        # The address is resolved once, and the flow never ends.
        address = (socket.gethostbyname("stats_d"), 8125)
        while True:
            sender.sendto(b"from the sender", address)
            time.sleep(0.2)
    restart: always
    stop_grace_period: 1s
    depends_on: [collector]

configs:
  program:
    content: |
      import socket
      listener = socket.socket(type=socket.SOCK_DGRAM)
      # A program can listen on the name of its container.
      listener.bind(("stats_d", 8125))
      while True:
          print(listener.recv(100).decode())
