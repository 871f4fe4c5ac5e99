apiVersion: v2
name: shop
description: A user's own chart, with an application beside a sidecar.
version: 1.0.0
dependencies:
  - name: starling
    version: ">=0.1.0-0"
    repository: file://../starling
