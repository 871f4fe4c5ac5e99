# The linters that judge only new lines; `make style` runs them. Those in .golangci.yml see all code.
version: "2"

run:
  relative-path-mode: wd # as in the diff of a module

linters:
  default: none
  enable:
    - lll
  settings:
    lll:
      line-length: 120

issues:
  new-from-rev: 009f7e77 # 0.14.0; older lines need no change until they are edited
  max-issues-per-linter: 0
  max-same-issues: 0
