# Settings for the local Rowlock server. 'man rowlock-server' lists them all.
# The command line can use this file too: sudo rowlock cluster status --config /etc/rowlock/server.yaml
data-dir: /var/lib/rowlock

# tls.crt, tls.key, ca.crt and token, readable by the user rowlock. Without this directory, TLS and tokens are disabled,
# and the server starts only on loopback addresses.
credentials-dir: /etc/rowlock/credentials

# A single server, reachable only from this machine.
bootstrap-expect: 1

# For a three-member cluster, replace the line above with these before the first start:
#bootstrap-expect: 3
#join: [n1.example.com, n2.example.com, n3.example.com]
#node-id: n1
#advertise-host: n1.example.com
#api-addr: :7300
#raft-addr: :7301
#http-addr: :7302
