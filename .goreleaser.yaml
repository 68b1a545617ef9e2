# What users download: `make release` builds it into bin/release. The same commit gives the same files on every machine.
version: 2
project_name: rowlock
dist: bin/release

before:
  hooks:
    - env GOFLAGS= GOAMD64= GOARM64= make share licences

builds:
  - &build
    id: linux-amd64
    main: ./cmd/rowlock
    targets: [linux_amd64_v1]
    # Settings of this machine don't count.
    env: [CGO_ENABLED=0, GOFLAGS=, GOWORK=off, GOEXPERIMENT=, GOFIPS140=off, GODEBUG=]
    flags: [-trimpath]
    gcflags: [all=-dwarf=false] # as in the Makefile, to share its build cache
    ldflags: ["-s -w -X main.buildCommit={{ .FullCommit }}"]
    mod_timestamp: "{{ .CommitTimestamp }}"
  - <<: *build
    id: others
    targets: [linux_arm64_v8.0, darwin_amd64_v1, darwin_arm64_v8.0]
    skip: '{{ isEnvSet "ONLY_LINUX_AMD64" }}'

# Releases are built as snapshots, which need no git tag. 'make version' sets the number.
snapshot:
  version_template: 0.13.0

archives:
  - wrap_in_directory: true
    name_template: &name "rowlock_{{ .Version }}_{{ .Os }}_{{ .Arch }}"
    builds_info: &program { owner: root, group: root, mode: 0755, mtime: "{{ .CommitDate }}" }
    files:
      - { src: LICENSE, info: &file { owner: root, group: root, mode: 0644, mtime: "{{ .CommitDate }}" } }
      - { src: bin/THIRD-PARTY-LICENSES.txt, strip_parent: true, info: *file }
      - { src: bin/share/**/*, dst: share, info: *file }

nfpms:
  - package_name: rowlock
    file_name_template: "{{ .ConventionalFileName }}"
    formats: [deb]
    maintainer: The authors of Rowlock <https://github.com/rowlock/rowlock/issues>
    homepage: https://github.com/rowlock/rowlock
    license: Apache-2.0
    section: net
    priority: optional
    description: |-
      distributed task scheduler in one binary
      Rowlock runs background jobs, cron schedules, workflows and batches. Its
      servers store them durably and replicate them with Raft: there is no database
      or broker beside them.
    dependencies: [passwd]
    recommends: [ca-certificates]
    umask: 0o022
    mtime: "{{ .CommitDate }}"
    contents:
      - { src: deploy/debian/server.yaml, dst: /etc/rowlock/server.yaml, type: config|noreplace, file_info: *file }
      - { src: deploy/rowlock.service, dst: /usr/lib/systemd/system/, file_info: *file }
      - { src: deploy/rowlock-worker@.service, dst: /usr/lib/systemd/system/, file_info: *file }
      - { src: LICENSE, dst: /usr/share/doc/rowlock/copyright, file_info: *file }
      - { src: bin/THIRD-PARTY-LICENSES.txt, dst: /usr/share/doc/rowlock/, file_info: *file }
      - { src: bin/share/man/man1/*, dst: /usr/share/man/man1/, file_info: *file }
      - { src: bin/share/bash-completion/completions/rowlock, dst: /usr/share/bash-completion/completions/, file_info: *file }
      - { src: bin/share/fish/vendor_completions.d/rowlock.fish, dst: /usr/share/fish/vendor_completions.d/, file_info: *file }
      - { src: bin/share/zsh/site-functions/_rowlock, dst: /usr/share/zsh/vendor-completions/, file_info: *file }
    scripts:
      postinstall: deploy/debian/postinst
      preremove: deploy/debian/prerm
      postremove: deploy/debian/postrm

# Which modules a program contains, in which versions and under which licences.
sboms:
  - artifacts: binary
    documents: ["rowlock_{{ .Version }}_{{ .Os }}_{{ .Arch }}.cdx.json"]
    cmd: env
    args:
      - GOOS={{ .Os }}
      - GOARCH={{ .Arch }}
      - cyclonedx-gomod
      - app
      - -json
      - -licenses
      - -std
      - -noserial
      - -notimestamp
      - -main=cmd/rowlock
      - -output=$document
      - ../..

checksum:
  name_template: SHA256SUMS

changelog:
  disable: true
release:
  disable: true
