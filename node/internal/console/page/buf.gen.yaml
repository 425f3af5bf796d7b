version: v2
clean: true
inputs:
  - directory: ../../../../queue/api
plugins:
  - local: protoc-gen-es
    out: gen
    opt: [target=ts]
