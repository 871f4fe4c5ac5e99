extends: substitution
message: "Use the standard term '%s' instead of '%s'."
level: error
ignorecase: true
swap:
  processor time: CPU time
  the packages for: the client libraries for
