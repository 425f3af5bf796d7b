# One server, with one copy of the data. Clients reach it at 127.0.0.1:7188.
# For a host of a fleet, replace `single` with `host` and `hosts` before the first start.
# Check a change with: tierq config check /etc/tierq/host.yaml
single: true
data: /var/lib/tierq
