# A certificate for each pod, by cert-manager's CSI driver.
security:
  certificates:
    identity: per_node
    volume:
      csi:
        driver: csi.cert-manager.io
        readOnly: true
        volumeAttributes:
          csi.cert-manager.io/issuer-name: cart
          csi.cert-manager.io/dns-names: ${POD_NAME}
          csi.cert-manager.io/key-usages: server auth,client auth
          # A group of the sidecar. Without it, only root can read the files.
          csi.cert-manager.io/fs-group: "65532"
