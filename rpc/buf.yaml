# Rules for the .proto files: `go run github.com/bufbuild/buf/cmd/buf@v1.76.0 lint`
version: v2
lint:
  use:
    - STANDARD
    - COMMENTS
  except:
    - COMMENT_ONEOF
    # Multicall and MulticallStream have the same request.
    - RPC_REQUEST_RESPONSE_UNIQUE
    - RPC_REQUEST_STANDARD_NAME
breaking:
  use:
    - WIRE_JSON
