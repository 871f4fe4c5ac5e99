apiVersion: v2
name: cart
description: Chart of an application that uses Starling as a dependency.
type: application
version: 0.1.0
dependencies:
  - name: starling
    version: 0.18.0
    repository: file://../starling
