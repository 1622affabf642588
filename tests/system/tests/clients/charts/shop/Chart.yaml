apiVersion: v2
name: shop
description: An application with a definition in crds, hooks, and a certificate that Helm generates
version: 0.1.0
kubeVersion: ">=1.30.0-0"
