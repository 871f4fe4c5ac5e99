extends: existence
message: "'%s' is a private metaphor: use the field's term (node, peer, cluster, isolated, start, failure, state)."
level: error
ignorecase: true
tokens:
  - birds?
  - flocks?
  - nests?
  - shelf
  - tombs?
  - sieges?
  - lonely
  - newborns?
  - is born
  - was born
  - the dying
  - last words?
  - hearsay
  - testimony
  - '(?<!// )strangers?' # the first word of a Go comment is a name
  - visitors?
