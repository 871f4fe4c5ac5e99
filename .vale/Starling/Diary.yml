extends: existence
message: "'%s' belongs in a commit message: describe the present."
level: error
ignorecase: true
tokens:
  - fell from
  - in an earlier run
  - goal met
  - when this was introduced
