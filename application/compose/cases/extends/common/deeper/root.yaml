services:
  root:
    image: shop/${FROM_SHELL}
    command: [root]
    ports: ["7001:71"]
    volumes: ["./root:/root"]
