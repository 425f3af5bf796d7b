#!/bin/sh
# Copies the files of this folder to /etc/tierq, and starts the host unless it runs. Run it as root on the host's
# machine. It needs the Debian package of TierQ, and installs tierq.deb if this folder has that file.
#
# usage: install [--certificates]
#
#   --certificates   replace only host.pem and ca.pem
set -eu
cd "$(dirname "$0")"

fail() {
	echo "install: $*" >&2
	exit 1
}

# put FILE replaces a file in one step, because a running host may read it at any time.
put() {
	case $1 in
	*.pem | *.yaml) mode=644 ;;
	*) mode=600 ;;
	esac
	install -o tierq -g tierq -m "$mode" "$1" "/etc/tierq/$1.new"
	mv "/etc/tierq/$1.new" "/etc/tierq/$1"
}

[ $# = 0 ] || [ "$*" = --certificates ] || fail "usage: install [--certificates]"
[ "$(id -u)" = 0 ] || fail "run this script as root"
data=$(find /var/lib/tierq/ -mindepth 1 -maxdepth 1 ! -name lost+found 2>/dev/null || true)
if [ -n "$data$*" ] && ! cmp -s host.key /etc/tierq/host.key; then
	[ -z "$data" ] || fail "/var/lib/tierq has the data of another host: use an empty machine, or the host's own folder"
	fail "this host is not installed yet: leave --certificates out"
fi

if [ -f tierq.deb ]; then
	log=$(DEBIAN_FRONTEND=noninteractive apt-get install -y -o Dpkg::Options::=--force-confold ./tierq.deb 2>&1) ||
		fail "apt-get cannot install the package: $log"
fi
[ -f /etc/default/tierq ] || fail "the package of TierQ is not installed: use deploy --package FILE"

if ! report=$(tierq config check host.yaml 2>&1); then
	echo "$report" >&2
	if echo "$report" | grep -q '^error' || ! echo "$report" | grep -q '^role'; then
		fail "host.yaml has an error, so no file was copied"
	fi
fi

if [ $# -gt 0 ]; then
	put ca.pem
	put host.pem
	sleep 2 # A host reads the files every second, and the next step of replacing the CA must not overtake this one.
	echo "The certificates are in place."
	exit 0
fi

cmp -s host.yaml /etc/tierq/host.yaml || changed=yes
for file in *; do
	case $file in
	install | tierq.deb | join.token) ;;
	*) put "$file" ;;
	esac
done
sed -i '/^TIERQ_COMMAND=/d' /etc/default/tierq
if echo "$report" | grep -q '^role  *witness'; then
	echo TIERQ_COMMAND=witness >>/etc/default/tierq
fi

if systemctl is-active --quiet tierq; then
	[ -z "${changed:-}" ] || echo "host.yaml has changed. On one host at a time, run: systemctl restart tierq"
	echo "The host is running already."
	exit 0
fi
if [ -f join.token ]; then
	chown tierq: /var/lib/tierq/ # A new disk belongs to root until the service has started.
	put join.token
	trap 'rm -f /etc/tierq/join.token' EXIT
	cd /etc/tierq # The user tierq cannot read this folder.
	runuser -u tierq -- tierq host join --config /etc/tierq/host.yaml --token-file /etc/tierq/join.token >/dev/null
fi
systemctl enable --quiet --now tierq
echo "The host is started."
