services:
  late:
    extends:
      file: common/deeper/root.yaml
      service: root
