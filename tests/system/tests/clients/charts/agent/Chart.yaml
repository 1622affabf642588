apiVersion: v2
name: agent
description: A privileged agent on every node, with objects that depend on the capabilities of the cluster
version: 0.1.0
