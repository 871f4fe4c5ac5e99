forward: [{method: varnish, url: "http://127.0.0.1:6081/", verbs: [PURGE], subpaths: true}]
gateway: {enabled: true, existingSecret: given, tlsSecret: given, methods: [varnish, cache.*]}
networkPolicy: {enabled: true, gatewayFrom: [{podSelector: {matchLabels: {app: cms}}}]}
demo: {enabled: false}
