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

# service PROPERTY prints what systemd knows of the service.
service() { systemctl show --value --property "$1" tierq; }

# start returns when the host is ready, or has its data and ports and waits for other hosts. The first hosts of a fleet
# cannot get ready before the later ones are installed.
start() {
	systemctl start tierq &
	job=$!
	while kill -0 "$job" 2>/dev/null; do
		case "$(service SubState) $(service StatusText)" in
		"start Not ready"*)
			kill "$job" 2>/dev/null || true # Only the wait ends, and not the start.
			return 0
			;;
		esac
		sleep 0.2
	done
	wait "$job"
}

[ $# = 0 ] || [ "$*" = --certificates ] || fail "usage: install [--certificates]"
[ "$(id -u)" = 0 ] || fail "run this script as root"
data=$(find /var/lib/tierq/ -mindepth 1 -maxdepth 1 ! -name lost+found 2>/dev/null || true)
if [ -n "$data$*" ] && ! cmp -s host.key /etc/tierq/host.key; then
	[ -z "$data" ] || fail "/var/lib/tierq has the data of another host: use an empty machine, or the host's own folder"
	fail "this host is not installed yet: leave --certificates out"
fi

if [ -f tierq.deb ]; then
	[ ! -f /usr/bin/tierq ] || upgrade=yes
	log=$(LC_ALL=C DEBIAN_FRONTEND=noninteractive apt-get install -y -o Dpkg::Use-Pty=0 \
		-o Dpkg::Options::=--force-confold ./tierq.deb 2>&1) || fail "apt-get cannot install the package: $log"
	# After a first install, the package only advises the steps that this script takes.
	[ -z "${upgrade:-}" ] || echo "$log" | sed -n '/^Processing triggers/d; /^N: /d; /^Setting up tierq /,$p'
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

# The note names the run of the service that has read an older host.yaml, so a later install still knows.
outdated=/run/tierq.outdated
cmp -s host.yaml /etc/tierq/host.yaml || service InvocationID >$outdated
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

pid=$(service MainPID)
if [ "$pid" != 0 ]; then
	echo "The host is running already."
	# The script `deploy` looks for the first words of these two lines.
	restart="On one host at a time, run: systemctl restart tierq"
	cmp -s "/proc/$pid/exe" /usr/bin/tierq || echo "It still runs the old version. $restart"
	[ "$(cat $outdated 2>/dev/null)" != "$(service InvocationID)" ] || echo "It still runs the old host.yaml. $restart"
	exit 0
fi
if [ -f join.token ]; then
	chown tierq: /var/lib/tierq/ # A new disk belongs to root until the service has started.
	put join.token
	trap 'rm -f /etc/tierq/join.token' EXIT
	cd /etc/tierq # The user tierq cannot read this folder.
	runuser -u tierq -- tierq host join --config /etc/tierq/host.yaml --token-file /etc/tierq/join.token >/dev/null
fi
systemctl enable --quiet tierq
start || fail "the host does not start: $(journalctl --unit tierq --lines 10 --output cat --no-pager 2>&1)"
echo "The host is started."
