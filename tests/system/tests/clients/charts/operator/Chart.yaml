apiVersion: v2
name: operator
description: An operator whose definition is a template, and whose webhooks get their certificate from hooks
version: 0.1.0
