# Run `make release`, which checks GoReleaser's version and sets VERSION, SOURCE_DATE and SOURCE_DATE_EPOCH.
version: 2
project_name: tierq

env:
  - CGO_ENABLED=0

before:
  hooks:
    - go run -trimpath -tags generate ./cmd/tierq write-manuals .release
    - sh -c "gzip -9n <CHANGELOG.md >.release/changelog.gz"

snapshot:
  version_template: "{{ .Env.VERSION }}"

builds:
  - &program
    id: first-architectures
    main: ./cmd/tierq
    targets: [linux_amd64, darwin_arm64]
    flags: [-trimpath]
    # CI saves time by not optimizing the programs that it cannot run.
    gcflags:
      - all={{ if or (ne .Os "linux") (ne .Arch .Runtime.Goarch) }}{{ envOrDefault "CROSS_GCFLAGS" "" }}{{ end }}
    ldflags: ["-s -w -X main.version=v{{ .Version }}"]
    mod_timestamp: "{{ .Env.SOURCE_DATE_EPOCH }}"
  # With ONE_ARCH set, each system gets one architecture. A machine of arm64 still needs its own program.
  - <<: *program
    id: other-architectures
    targets: [linux_arm64, darwin_amd64]
    skip: '{{ and (isEnvSet "ONE_ARCH") (eq .Runtime.Goarch "amd64") }}'

archives:
  - wrap_in_directory: true
    builds_info: &dated {owner: root, group: root, mtime: "{{ .Env.SOURCE_DATE }}"}
    files:
      - {src: LICENSE, info: *dated}
      - {src: CHANGELOG.md, info: *dated}
      - {src: .release/completions/*, dst: completions, info: *dated}
      - {src: .release/man/*, dst: man, info: *dated}

checksum:
  name_template: checksums.txt

nfpms:
  - formats: [deb]
    file_name_template: "{{ .PackageName }}_{{ .Version }}_{{ .Arch }}"
    maintainer: The TierQ Authors
    section: net
    priority: optional
    description: |-
      replicated message queue
      TierQ runs on one server, on two full hosts and a witness, or on three full
      hosts. This package has the server, which is also the command-line client.
    dependencies: [adduser, ca-certificates]
    mtime: "{{ .Env.SOURCE_DATE }}"
    umask: 0o022
    contents:
      - {src: docs/deploy/debian/tierq.service, dst: /lib/systemd/system/tierq.service}
      - {src: docs/deploy/debian/tierq-backup.service, dst: /lib/systemd/system/tierq-backup.service}
      - {src: docs/deploy/debian/tierq-backup.timer, dst: /lib/systemd/system/tierq-backup.timer}
      - {src: docs/deploy/debian/tierq-backup-retry.timer, dst: /lib/systemd/system/tierq-backup-retry.timer}
      - {src: docs/deploy/debian/default-backup, dst: /etc/default/tierq-backup, type: config}
      - {src: docs/deploy/debian/host.yaml, dst: /etc/tierq/host.yaml, type: config}
      - {src: docs/deploy/debian/default, dst: /etc/default/tierq, type: config}
      - {src: .release/completions/tierq.bash, dst: /usr/share/bash-completion/completions/tierq}
      - {src: .release/completions/_tierq, dst: /usr/share/zsh/vendor-completions/_tierq}
      - {src: .release/completions/tierq.fish, dst: /usr/share/fish/vendor_completions.d/tierq.fish}
      - {src: .release/man/*, dst: /usr/share/man/man1/}
      - {src: .release/changelog.gz, dst: /usr/share/doc/tierq/changelog.gz}
      - {src: docs/deploy/debian/copyright, dst: /usr/share/doc/tierq/copyright}
    scripts:
      postinstall: docs/deploy/debian/postinst
      preremove: docs/deploy/debian/prerm
      postremove: docs/deploy/debian/postrm
    deb:
      lintian_overrides: [statically-linked-binary]

changelog:
  disable: true

release:
  disable: true
