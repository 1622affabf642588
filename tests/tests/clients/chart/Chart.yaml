apiVersion: v2
name: shop
description: A chart with the parts that charts of operators have
version: 0.1.0
kubeVersion: ">=1.30.0-0"
