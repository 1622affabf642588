version: 0.1
log: {level: error, accesslog: {disabled: true}}
http: {addr: "127.0.0.1:5000"}
storage: {filesystem: {rootdirectory: /var/lib/registry}}
# The account `clerk` with the password `open-sesame`.
auth: {htpasswd: {realm: check, path: /check/accounts}}
