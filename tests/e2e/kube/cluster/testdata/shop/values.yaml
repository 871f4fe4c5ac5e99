image: docker.io/starling-e2e/app:test
replicas: 3
reportURL: ""
load: false # a pod that asks everybody again and again
starling:
  demo: {enabled: false}
